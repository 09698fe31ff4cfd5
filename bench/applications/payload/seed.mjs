/** `node seed.mjs COUNT` creates posts, each with an author, a category, three tags, three sections and two comments. */
import { getPayload } from "payload";
import { config } from "./config.mjs";

const payload = await getPayload({ config });
const create = (collection, data) => payload.create({ collection, data, depth: 0 });
const sentence = "The team describes what it built, how it was measured and what comes next. ";

await create("users", { email: "admin@example.org", password: "benchmark" });
for (const [collection, count] of Object.entries({ authors: 25, categories: 20, tags: 50 })) {
  for (let id = 1; id <= count; id++)
    await create(collection, { name: `Name ${id}`, slug: `${collection}-${id}` });
}
for (let id = 1; id <= Number(process.argv[2]); id++) {
  await create("posts", {
    title: `Post ${id} series${id % 100}`,
    slug: `post-${id}`,
    excerpt: sentence,
    publishedAt: new Date(Date.UTC(2020, 0, id)).toISOString(),
    sections: [1, 2, 3].map((part) => ({ heading: `Part ${part}`, body: sentence.repeat(6) })),
    author: 1 + (id % 25),
    category: 1 + (id % 20),
    tags: [0, 7, 19].map((offset) => 1 + ((id + offset) % 50)),
  });
  for (const name of ["Alice", "Bob"]) await create("comments", { post: id, name, body: sentence });
}
await payload.updateGlobal({ slug: "navigation", data: { title: "Blog", categories: [1, 2, 3, 4, 5] } });
process.exit(0);
