/** Lets the everyday commands reach `ringcache dev` without `--url`. */

import { type CommandName, options } from "../args/options.ts";
import { type ClientContext, requestJson, UnreachableError } from "./client.ts";

/** Administrative commands never guess their target. */
export const commandsThatFindDev: readonly CommandName[] = [
  "status",
  "top",
  "get",
  "set",
  "del",
  "keys",
  "owner",
];

const defaultDevUrl = `http://localhost${options.http.defaultIn?.dev}`;
const timeoutMs = 1_000;

type Context = Pick<ClientContext, "values" | "runtime">;

/** `devUrl` if no node is at `--url` and a development cluster is at `devUrl`; otherwise `--url`. */
export async function urlOrDev(context: Context, devUrl: string = defaultDevUrl): Promise<string> {
  const { url } = context.values;
  return (await probe(context, url)) === "none" && (await probe(context, devUrl)) === "dev" ? devUrl : url;
}

/** Sends no credentials, because another program may have the port. */
async function probe(
  { values, runtime }: Context,
  url: string,
): Promise<"dev" | "node" | "none" | "unknown"> {
  try {
    const { body } = await requestJson({ values: { ...values, user: "" }, runtime }, "GET", "/health", {
      url,
      timeoutMs,
    });
    if (typeof body.node !== "string") return "none";
    return body.dev === true ? "dev" : "node";
  } catch (error) {
    if (!(error instanceof UnreachableError)) return "none";
    // A timeout or a reset may come from a node that is busy or expects TLS.
    const { code } = (error.cause ?? {}) as NodeJS.ErrnoException;
    return error.timedOut || code === "ECONNRESET" ? "unknown" : "none";
  }
}
