/** Makes the clients of a copy of `pg` keep their queries while its hooks are being installed. That needs no network. */
import { messageOf } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { earlyDeadlines, hasPipelinedQueries, type PgClient } from "../query-cache/attach/driver.ts";
import type { EngineUser } from "../query-cache/engine/engine-user.ts";
import { warn } from "./warn.ts";

/** `unhooked`: the hooks couldn't be installed, so the copy works without the cache. */
export type CopyState = "hooking" | "hooked" | "unhooked";

export class HeldClients {
  #state: CopyState = "hooking";
  readonly #held = new Set<PgClient>();
  /** Clients that can't wait any longer. */
  readonly #overdue = new WeakSet<PgClient>();

  /** Starts to install the hooks. */
  constructor(pg: unknown, queries: Pick<EngineUser, "hook">) {
    queries.hook(pg).then(
      () => this.#release("hooked"),
      (error) => {
        if (error?.code !== "CLOSED") warn(messageOf(error));
        this.#release("unhooked");
      },
    );
  }

  get state(): CopyState {
    return this.#state;
  }

  /** Call it before `pg` starts the timer of a query, with that query's own `query_timeout`. */
  announce(client: PgClient, ownTimeoutMs: unknown): void {
    if (this.#state !== "hooking") return;
    const timeoutMs = this.#limitHold(client, ownTimeoutMs);
    const deadlineMs = systemRuntime.monotonicMs() + timeoutMs;
    earlyDeadlines.set(client, Math.min(deadlineMs, earlyDeadlines.get(client) ?? Infinity));
  }

  /** Whether the client must keep its queries. If so, it is resumed later. */
  holds(client: PgClient): boolean {
    if (this.#state !== "hooking" || this.#overdue.has(client) || hasPipelinedQueries(client)) return false;
    // A query is not announced if it is made synchronously after `pg` has loaded.
    if (!earlyDeadlines.has(client)) this.#limitHold(client, undefined);
    this.#held.add(client);
    return true;
  }

  /** Releases the client after half of a query's timeout, and returns that timeout. */
  #limitHold(client: PgClient, ownTimeoutMs: unknown): number {
    const timeoutMs = Number(ownTimeoutMs || client.connectionParameters.query_timeout) || Infinity;
    if (timeoutMs < Infinity)
      systemRuntime.after(timeoutMs / 2, () => {
        this.#overdue.add(client);
        if (this.#held.delete(client)) client._pulseQueryQueue();
      });
    return timeoutMs;
  }

  #release(state: CopyState): void {
    this.#state = state;
    for (const client of this.#held) client._pulseQueryQueue();
    this.#held.clear();
  }
}
