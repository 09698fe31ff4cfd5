import { cacheLife, cacheTag } from "next/cache";

async function made() {
  "use cache";
  cacheTag("page");
  cacheLife("days");
  return crypto.randomUUID();
}

/** The process id tells a shared page from one that was rendered again with a shared function result. */
export default async function Page() {
  return <p>{`made=${await made()}-${process.pid}`}</p>;
}
