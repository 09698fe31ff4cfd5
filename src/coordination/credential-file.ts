/** Credential and certificate files for the coordination store. Each use reloads them if they have changed. */
import { readFileSync, statSync } from "node:fs";
import { messageOf } from "../base/errors.ts";
import { refusalWarning } from "../net/tls/live-files.ts";
import type { Log } from "../telemetry/log.ts";

export interface CredentialFileOptions<T> {
  /** Several if they are valid only together, as a certificate and its key are. */
  readonly paths: readonly string[];
  /** Gets the contents in the order of the paths. Throws if they are unusable. */
  parse(contents: readonly Buffer[]): T;
  readonly log: Log;
}

export interface CredentialFile<T> {
  /** The last usable value. Synchronous, because the store's client calls it during a handshake. */
  current(): T;
  /** Checks the files. Empty unless they are missing or invalid. */
  warnings(): readonly string[];
}

/** Throws if the files are unusable now. */
export function credentialFile<T>({ paths, parse, log }: CredentialFileOptions<T>): CredentialFile<T> {
  const what = paths.join(" and ");
  let version = paths.map(versionOf).join();
  let contents: Buffer[] = paths.map((path) => readFileSync(path));
  let value = parse(contents);
  let problem = "";
  const current = (): T => {
    try {
      const found = paths.map(versionOf).join();
      if (found === version && problem === "") return value;
      const next = paths.map((path, i) => (versionOf(path) === "" ? contents[i]! : readFileSync(path)));
      version = found;
      if (problem === "" && next.every((content, i) => content.equals(contents[i]!))) return value;
      value = parse(next);
      contents = next;
      problem = "";
      log.info({ event: "file-reloaded", what }, `reloaded ${what}`);
    } catch (error) {
      if (messageOf(error) === problem) return value;
      problem = messageOf(error);
      const message = `cannot reload ${what}: keeping the previous version`;
      log.error({ event: "file-refused", what, error: problem }, message);
    }
    return value;
  };
  return {
    current,
    warnings() {
      current();
      return problem === "" ? [] : [refusalWarning(what)];
    },
  };
}

/** Identifies the file's version. A pipe's version is constant, because it can be read only once. */
function versionOf(path: string): string {
  const stats = statSync(path, { bigint: true });
  return stats.isFile() ? `${stats.ino} ${stats.size} ${stats.mtimeNs} ${stats.ctimeNs}` : "";
}
