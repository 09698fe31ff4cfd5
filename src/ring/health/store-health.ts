/** Whether the store takes what this node writes again and again. Connected, it may still store nothing: no room, or no permission any more. */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Log } from "../../telemetry/log.ts";

/** In a row: a single one may get no answer while a server restarts. */
const unansweredMin = 2;

export class StoreHealth {
  readonly #coordination: Pick<Coordination, "name" | "status" | "deafness" | "warnings">;
  readonly #log: Log;
  /** By writer: how many writes in a row have failed. */
  readonly #failures = new Map<string, number>();
  #problem = "";

  constructor(coordination: Pick<Coordination, "name" | "status" | "deafness" | "warnings">, log: Log) {
    this.#coordination = coordination;
    this.#log = log;
  }

  get name(): string {
    return this.#coordination.name;
  }

  /** Why the store takes nothing though it is connected; empty while it does. */
  get problem(): string {
    return this.#coordination.status === "connected" ? this.#problem : "";
  }

  /** Why this node hears of no changes though it is connected; empty while it does. */
  get deafness(): string {
    return this.#coordination.status === "connected" ? this.#coordination.deafness : "";
  }

  get warnings(): readonly string[] {
    return this.#coordination.warnings ?? [];
  }

  /** To be told how each write of one kind ended: with an error, or without one if the store has decided it. */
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
