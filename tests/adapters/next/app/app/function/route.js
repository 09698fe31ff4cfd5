import { cacheLife, cacheTag } from "next/cache";
import { connection } from "next/server";

async function made() {
  "use cache";
  cacheTag("function");
  cacheLife("days");
  return { made: crypto.randomUUID() };
}

export async function GET() {
  await connection();
  return Response.json(await made());
}
