import { cacheLife, cacheTag } from "next/cache";

/** The origin responds with the number of requests that it has received for the tag. */
async function count(tag, init) {
  return await (await fetch(`${process.env.ORIGIN_URL}/${tag}`, init)).text();
}

export function cachedFetch(tag) {
  return count(tag, { cache: "force-cache", next: { tags: [tag] } });
}

export async function cachedFunction(tag) {
  "use cache";
  cacheTag(tag);
  cacheLife("days");
  return await count(tag, { cache: "no-store" });
}
