/** A blog's requests to Payload's REST API. */
import { send } from "./load.mjs";

const get = (path) => ({ path: `/api/${path}` });
const edit = (id, json) => ({ method: "PATCH", path: `/api/posts/${id}?depth=0`, json });
const dateOf = (id) => new Date(Date.UTC(2020, 0, id)).toISOString();
const tagsOf = (id) => [0, 7, 19].map((offset) => 1 + ((id + offset) % 50));
const summaries = "select[title]=true&select[slug]=true&select[excerpt]=true";

/** @type {import("./scenarios.mjs").Application} */
export const payload = {
  name: "Payload",
  perSecond: 200,
  latencyTarget: 0.7,
  changingTarget: 0.95,
  zipfSpeedUps: { local: 1.2, localCpu: 2, delayed: 1.6, mixed: 1 },
  reads: [
    (id) => get(`posts/${id}`),
    (id) => get(`posts?where[slug][equals]=post-${id}&limit=1&depth=1`),
    (id) => get(`posts?sort=-publishedAt&page=${Math.ceil(id / 10)}&depth=1`),
    (id) => get(`posts?where[category][equals]=${1 + (id % 20)}&${summaries}`),
    (id) => get(`posts?where[tags.slug][equals]=tags-${1 + (id % 50)}&${summaries}`),
    (id) => get(`posts?where[title][like]=series${id % 100}&${summaries}`),
    (id) => get(`posts/count?where[author][equals]=${1 + (id % 25)}`),
    (id) => get(`comments?where[post][equals]=${id}&depth=0`),
    (id) => get(`authors/${1 + (id % 25)}`),
    () => get("categories?limit=20&sort=name"),
    () => get("globals/navigation"),
  ],
  lookUp: (id, absentId) => get(`posts?where[id][in]=${id},${absentId}&depth=0`),
  recentlyUpdated: (page) => get(`posts?sort=-updatedAt&page=${page + 1}&depth=0`),
  update: (id, excerpt) => edit(id, { excerpt }),
  mixedWrites: [
    ({ newId }) => ({
      method: "POST",
      path: "/api/posts?depth=0",
      json: {
        title: `Post ${newId} series${newId % 100}`,
        slug: `post-${newId}`,
        excerpt: "A new post.",
        publishedAt: dateOf(newId),
        sections: [{ heading: "Part 1", body: "A new section." }],
        author: 1 + (newId % 25),
        category: 1 + (newId % 20),
        tags: tagsOf(newId),
      },
    }),
    ({ id, isUndo }) => edit(id, { category: 1 + ((isUndo ? id : id + 1) % 20) }),
    ({ id, isUndo }) => edit(id, { tags: tagsOf(isUndo ? id : id + 1) }),
    // Posts have no status field, so one without a date counts as unpublished.
    ({ id, isUndo }) => edit(id, { publishedAt: isUndo ? dateOf(id) : null }),
    ({ newId }) => ({ method: "DELETE", path: `/api/posts/${newId}?depth=0` }),
  ],
  async logIn(port) {
    const json = { email: "admin@example.org", password: "benchmark" };
    const { body } = await send(port, { method: "POST", path: "/api/users/login", json });
    return `JWT ${JSON.parse(body).token}`;
  },
};
