/**
 * An application that mirrors all cached database rows in its own memory by watching them. Once writes stop,
 * it must match the cache.
 */
import { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import type { Cache } from "../../../src/library/cache.ts";
import type { ClusterNode } from "../cluster.ts";
import { namespace } from "./application.ts";

const retryMs = 20;

export class Mirror {
  readonly #node: ClusterNode;
  readonly #rows: readonly string[];
  readonly #cache: Cache<string>;
  readonly #known = new Map<string, string | undefined>();

  constructor(node: ClusterNode, rows: readonly string[]) {
    this.#node = node;
    this.#rows = rows;
    this.#cache = node.library!.namespace(namespace);
  }

  get isUp(): boolean {
    return this.#node.state === "up";
  }

  async run(): Promise<void> {
    for await (const change of this.#cache.watch()) {
      if (this.#node.state !== "up") return;
      const rows = "key" in change ? [change.key] : this.#rows;
      for (const row of rows) await this.#refresh(row);
    }
  }

  /** Describes how the mirror differs from the cache. Empty if they match or the node is no longer up. */
  async differences(): Promise<string> {
    const found: string[] = [];
    for (const row of this.#rows) {
      const value = await this.#read(row);
      const known = this.#known.get(row);
      if (value !== known) found.push(`${row} is ${value}, and the mirror has ${known}`);
    }
    return this.#node.state === "up" ? found.join("; ") : "";
  }

  async #refresh(row: string): Promise<void> {
    this.#known.set(row, await this.#read(row));
  }

  async #read(row: string): Promise<string | undefined> {
    while (this.#node.state === "up") {
      try {
        // A stale entry counts as present until it is removed.
        return (await this.#cache.entry(row))?.value;
      } catch (error) {
        if (!(error instanceof RingcacheError)) throw error;
        await sleep(this.#node.process.runtime, retryMs);
      }
    }
    return undefined;
  }
}
