import { postgresAdapter } from "@payloadcms/db-postgres";
import { buildConfig } from "payload";

const text = (name) => ({ name, type: "text" });
const relation = (name, relationTo, hasMany = false) => ({ name, type: "relationship", relationTo, hasMany });
const readable = (slug, fields) => ({ slug, fields, access: { read: () => true } });
const slug = () => ({ ...text("slug"), unique: true });

export const config = buildConfig({
  secret: "benchmark",
  telemetry: false,
  typescript: { autoGenerate: false },
  logger: { options: { level: "error" } },
  db: postgresAdapter({ pool: { connectionString: process.env.DATABASE_URL } }),
  collections: [
    { slug: "users", auth: true, fields: [] },
    ...["authors", "categories", "tags"].map((name) => readable(name, [text("name"), slug()])),
    readable("posts", [
      text("title"),
      slug(),
      text("excerpt"),
      { name: "publishedAt", type: "date", index: true },
      { name: "sections", type: "array", fields: [text("heading"), text("body")] },
      relation("author", "authors"),
      relation("category", "categories"),
      relation("tags", "tags", true),
    ]),
    readable("comments", [relation("post", "posts"), text("name"), text("body")]),
  ],
  globals: [readable("navigation", [text("title"), relation("categories", "categories", true)])],
});
