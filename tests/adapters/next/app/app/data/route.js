import { unstable_cache } from "next/cache";
import { connection } from "next/server";

const made = unstable_cache(async () => ({ made: crypto.randomUUID() }), ["data"], { tags: ["data"] });

export async function GET() {
  await connection();
  return Response.json(await made());
}
