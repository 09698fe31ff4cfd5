/** A sample request for every HTTP route. */
import { readFileSync } from "node:fs";

/** Every request in docs/reference/http.md, with sample values for its placeholders. */
export const requests = [
  ...readFileSync(new URL("../../docs/reference/http.md", import.meta.url), "utf8").matchAll(
    /`(GET|POST|PUT|DELETE) (\/[^`]*)`(?=[^|]*\|)/g,
  ),
].map(([, method, path]) => ({
  method: method!,
  path: path!
    .replace(/KEY/, "other")
    .replace(/key=/, "key=other")
    .replace(/partition=/, "partition=1")
    .replace(/now=/, "now=1"),
}));
