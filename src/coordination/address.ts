/** Parses the value of `coordination` and `--coordination` into the kind and location of a store. */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { RingcacheError } from "../base/errors.ts";
import { homeFolder } from "../base/machine.ts";

export type StoreAddress =
  | { readonly kind: "nats" | "postgres"; readonly url: string }
  | { readonly kind: "folder"; readonly path: string };

const unexpanded = "it looks like a variable that was not set or expanded";
/** Host names, and words that probably mean a kind of store or "no store". */
const notFolders =
  /^([\w-]+(\.[\w-]+)+|localhost|nats|postgres(ql)?|memory|embedded|true|false|none|off)(\/|$)/i;
const choices = "a folder such as ./.ringcache, a postgres:// URL or a nats:// URL";

/**
 * Throws OPTION_INVALID, naming `option`. A mistyped URL must not become a folder: every machine would then run a
 * cluster of its own. Messages never repeat the text, which may contain a password. `locate` makes a path absolute.
 */
export function parseStoreAddress(
  given: string,
  option: string,
  locate: (path: string) => string = resolve,
): StoreAddress {
  const refuse = (why: string): never => {
    throw new RingcacheError("OPTION_INVALID", `${option} must be ${choices}, but ${why}`);
  };
  // `docker run --env-file` keeps the quotes around a value.
  const text = given.trim().replace(/^(["'])(.*)\1$/, "$2");
  if (text === "") return refuse("it is empty");
  const scheme = /^([a-z][a-z0-9+.:-]*):\/\//i.exec(text)?.[1]?.toLowerCase();
  if (scheme === "nats" || scheme === "tls") return { kind: "nats", url: text };
  if (scheme === "postgres" || scheme === "postgresql") return { kind: "postgres", url: text };
  if (scheme === "file")
    return { kind: "folder", path: pathOfUrl(text) ?? refuse("its file URL is invalid") };
  if (scheme !== undefined) return refuse(`${scheme}:// is not supported`);
  const mistake = mistakeIn(text);
  if (mistake !== undefined) return refuse(mistake);
  return { kind: "folder", path: locate(text.replace(/^~(?=$|[\\/])/, homeFolder)) };
}

function pathOfUrl(url: string): string | undefined {
  try {
    return fileURLToPath(url);
  } catch {
    return undefined;
  }
}

/** Why the text is probably not meant as a path. One that starts like a path may contain almost anything. */
function mistakeIn(text: string): string | undefined {
  if (/[\0\r\n]/.test(text)) return "it contains a control character";
  if (text.includes("${")) return unexpanded;
  if (/^(\.{1,2}|~|[a-z]:)?[\\/]/i.test(text) && !/:\/\/|^\/\/.*[:@]/.test(text)) return undefined;
  if (/[$%{<]|^(undefined|null)($|[\\/])/.test(text)) return unexpanded;
  if (/[:@=,;"']/.test(text) || notFolders.test(text)) {
    return "it looks like an address without such a scheme (start a folder's name with ./)";
  }
  return undefined;
}
