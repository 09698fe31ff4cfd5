import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";

/** A test's view of the database of `storage.mjs`. */
export class StorageFolder {
  readonly path = mkdtempSync(join(tmpdir(), "ringcache-state-"));
  readonly hooksFile = join(this.path, "hooks.log");

  constructor() {
    onTestFinished(() => rmSync(this.path, { recursive: true, force: true, maxRetries: 5 }));
  }

  get values(): Map<string, unknown> {
    const files = readdirSync(this.path).filter((name) => name.endsWith(".json"));
    return new Map(files.flatMap((name) => JSON.parse(readFileSync(join(this.path, name), "utf8")).values));
  }

  /** The distinct reasons for which a node's hook has started. */
  reasons(hook: "own" | "release", node: string): string[] {
    const lines = readFileSync(this.hooksFile, "utf8").trim().split("\n");
    const calls = lines
      .map((line) => JSON.parse(line))
      .filter(([what, id]) => what === `${hook} starts` && id === node);
    return [...new Set<string>(calls.map((call) => call[4]))];
  }
}
