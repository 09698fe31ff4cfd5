import { connection } from "next/server";
import { cachedFetch, cachedFunction } from "../../origin.js";

export async function GET(request) {
  await connection();
  const tag = request.nextUrl.searchParams.get("tag");
  return new Response(await (tag.startsWith("fetch") ? cachedFetch(tag) : cachedFunction(tag)));
}
