/** A blog's requests to Payload's REST API. */
import { send } from "./load.mjs";

const get = (path) => ({ path: `/api/${path}` });
const summaries = "select[title]=true&select[slug]=true&select[excerpt]=true";

/** @type {import("./scenarios.mjs").Application} */
export const payload = {
  name: "Payload",
  perSecond: 200,
  latencyTarget: 0.7,
  // A speed-up of 1.05.
  zipfLatencyTarget: 0.952,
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
  update: (id, excerpt) => ({ method: "PATCH", path: `/api/posts/${id}?depth=0`, json: { excerpt } }),
  async logIn(port) {
    const json = { email: "admin@example.org", password: "benchmark" };
    const { body } = await send(port, { method: "POST", path: "/api/users/login", json });
    return `JWT ${JSON.parse(body).token}`;
  },
};
