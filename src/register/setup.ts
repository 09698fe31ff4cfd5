/** The cache and the query cache of `ringcache/postgres/register`, which are created when the process first uses one, or `pg`. */
import { type QueryCache, queryCache } from "../adapters/postgres.ts";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { notJoinedError } from "../library/node/joining.ts";
import { openProvisional } from "../library/node-registry.ts";
import type { SharedCache } from "../library/shared-cache.ts";
import type { SharedNode } from "../library/shared-node.ts";
import { earlyDeadlines, hasPipelinedQueries, type PgClient } from "../query-cache/attach/driver.ts";
import { hookMethod } from "../query-cache/engine/query-engine.ts";
import { Embedded, memberOptionsOf } from "../ring/member-options.ts";
import { silentLog } from "../telemetry/log.ts";
import { settingsOf } from "./environment.ts";
import { memberLookupOf } from "./member-lookup.ts";
import type { Gate } from "./pg-copies.ts";

/** A process that still sends statements after this long joins as a client, if there is a member, to cache its reads. */
const clientAfterMs = 1_000;
/** After this long, it is no short command. */
const memberAfterMs = 10_000;

interface Parts {
  readonly cache: SharedCache;
  readonly queries: QueryCache;
  /** Undefined if the settings are invalid. */
  readonly node?: SharedNode;
}

export class Setup implements Gate {
  readonly cache: SharedCache;
  readonly queries: QueryCache;
  readonly #node: SharedNode | undefined;
  /** For each copy of `pg`, the clients that wait for its hooks, and then whether it has them. */
  readonly #copies = new Map<unknown, Set<PgClient> | boolean>();
  /** Clients that can't wait any longer. */
  readonly #overdue = new WeakSet<PgClient>();
  #firstUseAtMs: number | undefined;
  #hasLookedUp = false;

  /** Never throws. `watch` makes the clients of a copy of `pg` call {@link holds}. */
  constructor(watch: (pg: { readonly Client: unknown }) => void) {
    ({ cache: this.cache, queries: this.queries, node: this.#node } = open());
    this.queries.attach = async (given) => {
      const pg = Object(Object(given).default ?? given);
      if (typeof pg.Client === "function") watch(pg);
      else
        throw new RingcacheError("OPTION_INVALID", 'attach needs the module pg, as in import pg from "pg"');
    };
  }

  /** An HTTP server of the process listens. */
  serve(): void {
    this.#node?.start();
  }

  announce(client: PgClient, pg: unknown, ownTimeoutMs: unknown): void {
    const copy = this.#copyOf(pg);
    if (copy === true) this.#recordUse();
    if (typeof copy === "boolean") return;
    const timeoutMs = this.#limitHold(client, copy, ownTimeoutMs);
    const deadlineMs = systemRuntime.monotonicMs() + timeoutMs;
    earlyDeadlines.set(client, Math.min(deadlineMs, earlyDeadlines.get(client) ?? Infinity));
  }

  /** Clients wait while the hooks of their `pg` are being installed. That needs no network. */
  holds(client: PgClient, pg: unknown): boolean {
    const copy = this.#copyOf(pg);
    if (copy === true && this.#firstUseAtMs === undefined) this.#recordUse();
    if (typeof copy === "boolean" || this.#overdue.has(client) || hasPipelinedQueries(client)) return false;
    // A query is not announced if it is made synchronously after `pg` has loaded.
    if (!earlyDeadlines.has(client)) this.#limitHold(client, copy, undefined);
    copy.add(client);
    return true;
  }

  #copyOf(pg: unknown): Set<PgClient> | boolean {
    return this.#node?.isClosing === false && (this.#copies.get(pg) ?? this.#hook(pg));
  }

  /** Releases the client after half of a query's timeout, and returns that timeout. */
  #limitHold(client: PgClient, held: Set<PgClient>, ownTimeoutMs: unknown): number {
    const timeoutMs = Number(ownTimeoutMs || client.connectionParameters.query_timeout) || Infinity;
    if (timeoutMs < Infinity)
      systemRuntime.after(timeoutMs / 2, () => {
        this.#overdue.add(client);
        if (held.delete(client)) client._pulseQueryQueue();
      });
    return timeoutMs;
  }

  #hook(pg: unknown): Set<PgClient> {
    const held = new Set<PgClient>();
    const release = (isHooked: boolean): void => {
      this.#copies.set(pg, isHooked);
      for (const client of held) client._pulseQueryQueue();
      held.clear();
    };
    this.#copies.set(pg, held);
    (this.queries as unknown as { [hookMethod](pg: unknown): Promise<void> })[hookMethod](pg).then(
      () => release(true),
      (error) => {
        if (error?.code !== "CLOSED") warn(error);
        release(false);
      },
    );
    return held;
  }

  #recordUse(): void {
    const [node, nowMs] = [this.#node!, systemRuntime.monotonicMs()];
    this.#firstUseAtMs ??= nowMs;
    const ageMs = nowMs - this.#firstUseAtMs;
    if (!node.isProvisional || ageMs >= memberAfterMs) node.start();
    else if (ageMs >= clientAfterMs && !this.#hasLookedUp) {
      this.#hasLookedUp = true;
      void node.startUnlessAlone();
    }
  }
}

function open(): Parts {
  try {
    const { url, except, options } = settingsOf(process.env);
    const { cache, node } = openProvisional(
      memberOptionsOf(options, Object.keys(options), "register"),
      memberLookupOf,
    );
    try {
      return {
        cache: cache as SharedCache,
        queries: queryCache(cache, { url, tables: "auto", except }),
        node,
      };
    } catch (error) {
      void cache.close();
      throw error;
    }
  } catch (error) {
    warn(error);
    return openUnavailable(error);
  }
}

/** Behaves as in an outage, so that an application that imports the objects still starts. It connects to nothing. */
function openUnavailable(cause: unknown): Parts {
  const error = notJoinedError(cause);
  const { cache, node } = openProvisional(
    { coordination: new Embedded(), log: silentLog },
    () => async () => false,
  );
  node.refuse(error);
  // No server has its socket in this folder.
  const queries = queryCache(cache, { url: "postgres://none@%2Fdev%2Fnull", tables: "auto" });
  const fail = (): Promise<never> => Promise.reject(error);
  return {
    cache: cache as SharedCache,
    queries: Object.assign(queries, { sync: fail, install: fail, uninstall: fail }),
  };
}

function warn(error: unknown): void {
  process.emitWarning(`ringcache/postgres/register caches no queries: ${messageOf(error)}`, {
    type: "RingcacheWarning",
    code: "RINGCACHE_QUERIES",
  });
}
