/** `docker run --env-file` and `set` in cmd.exe pass quotes, trailing spaces and CR on as part of a value. */
import { existsSync } from "node:fs";
import * as v from "valibot";
import { credentials, file, folder, type Kind, secret } from "./values.ts";

export function unquoted(text: string): string {
  return text
    .trim()
    .replace(/^(["'])(.*)\1$/s, "$2")
    .trim();
}

/** Removes surrounding whitespace and quotes, unless they may belong to a password or belong to an existing path. */
export function cleanVariable(value: string | undefined, kind: Kind<unknown>): string {
  if (value === undefined) return "";
  if (kind === secret || kind === credentials) {
    // Never reduced to nothing, which would turn authentication off.
    const line = value.replace(/(?<=[^\r\n])[\r\n]+$/, "");
    if (v.is(kind.schema, line)) return line;
  }
  if ((kind === file || kind === folder) && existsSync(value)) return value;
  return unquoted(value);
}
