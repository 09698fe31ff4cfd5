/** A file with credentials or certificates for the coordination store. It is read again whenever it is used and has changed. */
import { readFileSync, statSync } from "node:fs";
import { messageOf } from "../base/errors.ts";
import type { Log } from "../telemetry/log.ts";

export interface CredentialFileOptions<T> {
  readonly path: string;
  /** Throws if the content is unusable. */
  parse(content: Buffer): T;
  readonly log: Log;
}

/**
 * Returns a function that gives the file's current value, or the last usable one while the file is missing or invalid. It
 * is synchronous, because the store's client calls it during a handshake. Throws if the file is unusable now.
 */
export function credentialFile<T>({ path, parse, log }: CredentialFileOptions<T>): () => T {
  let version = versionOf(path);
  let content = readFileSync(path);
  let value = parse(content);
  let problem = "";
  return () => {
    try {
      const current = versionOf(path);
      if (current === version) return value;
      const next = readFileSync(path);
      version = current;
      if (problem === "" && next.equals(content)) return value;
      value = parse(next);
      content = next;
      problem = "";
      log.info({ event: "file-reloaded", what: path }, `reloaded ${path}`);
    } catch (error) {
      if (messageOf(error) === problem) return value;
      problem = messageOf(error);
      const message = `cannot reload ${path}: keeping the previous version`;
      log.error({ event: "file-refused", what: path, error: problem }, message);
    }
    return value;
  };
}

/** A pipe never changes its version, because it can be read only once. */
function versionOf(path: string): string {
  const stats = statSync(path, { bigint: true });
  return stats.isFile() ? `${stats.ino} ${stats.size} ${stats.mtimeNs} ${stats.ctimeNs}` : "";
}
