/**
 * Tracks whether the coordination store accepts this node's periodic writes. It can be connected and still
 * reject them, for lack of space or permission.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Log } from "../../telemetry/log.ts";

/** Consecutive unanswered writes that count as a problem. A single one is normal during a server restart. */
const unansweredMin = 2;

type Store = Pick<Coordination, "name" | "location" | "status" | "watchFailure" | "warnings">;

export class StoreHealth {
  readonly #coordination: Store;
  readonly #log: Log;
  /** Consecutive failed writes, by writer. */
  readonly #failures = new Map<string, number>();
  #problem = "";

  constructor(coordination: Store, log: Log) {
    this.#coordination = coordination;
    this.#log = log;
  }

  get name(): string {
    return this.#coordination.name;
  }

  /** Why writes fail although the store is connected; empty if they succeed. */
  get problem(): string {
    return this.#coordination.status === "connected" ? this.#problem : "";
  }

  /** Names the store, and why this node can't write to it; empty if no fault is known. */
  get outage(): string {
    const { name, location, status } = this.#coordination;
    if (status !== "connected") return `${name} at ${location} is unreachable`;
    return this.#problem && `writes to ${name} at ${location} fail: ${this.#problem}`;
  }

  /** Why this node receives no updates although the store is connected; empty if it does. */
  get watchFailure(): string {
    return this.#coordination.status === "connected" ? this.#coordination.watchFailure : "";
  }

  get warnings(): readonly string[] {
    return this.#coordination.warnings ?? [];
  }

  /** Returns a callback for the outcome of each write of one kind: an error, or none if the store answered. */
  writer(name: string): (error?: unknown) => void {
    return (error) => {
      if (error === undefined) this.#failures.delete(name);
      else if (this.#coordination.status === "connected") this.#failed(name, error);
      if (this.#failures.size > 0 || this.#problem === "") return;
      this.#problem = "";
      this.#log.info({ event: "store-takes" }, `${this.name} accepts this node's writes again`);
    };
  }

  #failed(name: string, error: unknown): void {
    const count = (this.#failures.get(name) ?? 0) + 1;
    this.#failures.set(name, count);
    const isRefused = error instanceof RingcacheError && error.code === "COORDINATION_REFUSED";
    if (!isRefused && count < unansweredMin) return;
    const isNew = this.#problem === "";
    this.#problem = messageOf(error);
    if (isNew) {
      const text = `connected to ${this.name}, but writes fail: ${this.#problem}`;
      this.#log.warn({ event: "store-refuses", error: this.#problem }, text);
    }
  }
}
