import { connection } from "next/server";
import { cache } from "../cache.js";

export async function GET() {
  await connection();
  await cache.bindToProcess();
  while (cache.peek("made") === undefined) await cache.getOrSet("made", () => crypto.randomUUID());
  const made = cache.peek("made");
  return Response.json({ made, members: (await cache.status()).members.length });
}
