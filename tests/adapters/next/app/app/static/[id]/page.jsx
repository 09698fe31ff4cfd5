import { cachedFetch, cachedFunction } from "../../origin.js";

export function generateStaticParams() {
  return ["1", "2", "3"].map((id) => ({ id }));
}

export default async function Page() {
  return <p>{`made=${await cachedFetch("fetch-built")}-${await cachedFunction("function-built")}`}</p>;
}
