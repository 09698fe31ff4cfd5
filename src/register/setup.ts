/**
 * Creates the cache and the query cache of `ringcache/postgres/register`, when the process first uses one of them or a
 * client of `pg`.
 *
 * Every process of a machine may preload that entry point, and a short command must not join the cluster and move
 * partitions. So the node starts only when the process has shown that it will last:
 *
 * | The process                                                                       | The node starts                      |
 * |-----------------------------------------------------------------------------------|--------------------------------------|
 * | has an HTTP server, and uses the database or the exports `cache` and `queries`    | in its lasting role                  |
 * | uses the database, and the node's role is no longer provisional                   | in its lasting role                  |
 * | still uses the database after `memberAfterMs`                                     | in its lasting role                  |
 * | still uses the database after `clientAfterMs`                                     | as a client, if there is a member    |
 *
 * A call that needs the node starts it too, in its provisional role: see `ProvisionalRole`.
 */
import { messageOf, RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { parsePostgresUrl } from "../coordination/postgres/url.ts";
import { notJoinedError } from "../library/node/joining.ts";
import { openProvisional } from "../library/node-registry.ts";
import type { SharedCache } from "../library/shared-cache.ts";
import type { SharedNode } from "../library/shared-node.ts";
import { hasLoggedIn, type PgClient } from "../query-cache/attach/driver.ts";
import { type DatabaseTarget, unknownTarget } from "../query-cache/database.ts";
import { backendOf, EngineUser } from "../query-cache/engine/engine-user.ts";
import { defaultLimits } from "../query-cache/engine/parts.ts";
import { type Attacher, QueryCache } from "../query-cache/engine/query-cache.ts";
import { tableChoiceOf } from "../query-cache/tables.ts";
import { Embedded, memberOptionsOf } from "../ring/member-options.ts";
import { silentLog } from "../telemetry/log.ts";
import { DatabaseAccess } from "./database-access.ts";
import { settingsOf } from "./environment.ts";
import { HeldClients } from "./held-clients.ts";
import { memberLookupOf } from "./member-lookup.ts";
import type { Gate, PgCopies } from "./pg-copies.ts";
import type { SeenClients } from "./seen-clients.ts";
import { warn } from "./warn.ts";

/** A process that still sends statements after this long joins as a client, if there is a member, to cache its reads. */
const clientAfterMs = 1_000;
/** A process that still sends statements after this long is no short command. */
const memberAfterMs = 10_000;

/**
 * How the process has used its database. The states follow each other in this order.
 *
 * - `unused`: no client that has logged in has sent a statement through a hooked copy of `pg`.
 * - `used`: the first such statement was sent at `#firstUseAtMs`.
 * - `lookedUp`: a statement after `clientAfterMs` has made the node look for a member, which it does only once. A node
 *   that takes its lasting role first never gets here.
 */
type DatabaseUse = "unused" | "used" | "lookedUp";

export interface Setup extends Gate {
  readonly cache: SharedCache;
  readonly queries: QueryCache;
  /** Whether the process has used `cache`, `queries` or a client of the database, or has been told why it can't. */
  readonly isInUse: boolean;
  /** The application is about to use the cache or the query cache. */
  use(): void;
  /** An HTTP server of the process listens. */
  serve(): void;
}

/** Never throws. */
export function openSetup(copies: Pick<PgCopies, "add">, seen: SeenClients): Setup {
  // `attach` only names a copy of `pg`, which gets its hooks when one of its clients is used.
  const attacher: Attacher = {
    async attach(given) {
      const pg = Object(Object(given).default ?? given);
      if (typeof pg.Client !== "function")
        throw new RingcacheError("OPTION_INVALID", 'attach needs the module pg, as in import pg from "pg"');
      copies.add(pg);
    },
  };
  try {
    return new ConfiguredSetup(attacher, seen);
  } catch (error) {
    warn(messageOf(error));
    return unconfiguredSetup(attacher, notJoinedError(error));
  }
}

/**
 * For invalid settings. `cache` and `queries` behave as in an outage, so that an application that imports them still
 * starts.
 */
function unconfiguredSetup(attacher: Attacher, error: RingcacheError): Setup {
  const { cache, node } = openProvisional({ coordination: new Embedded(), log: silentLog }, () => ({
    hasMembers: async () => false,
    credentials: undefined,
  }));
  node.refuse(error);
  const queries = new QueryCache(engineUserOf(cache, unknownTarget(error), []), attacher);
  const gate: Gate = { announce() {}, holds: () => false, end() {} };
  return { ...gate, cache: cache as SharedCache, queries, isInUse: true, use() {}, serve() {} };
}

function engineUserOf(cache: unknown, target: DatabaseTarget, except: readonly string[]): EngineUser {
  return new EngineUser(backendOf(cache), {
    target,
    tables: tableChoiceOf("auto", except),
    ...defaultLimits,
  });
}

class ConfiguredSetup implements Setup {
  readonly cache: SharedCache;
  readonly queries: QueryCache;
  readonly #node: SharedNode;
  readonly #access: DatabaseAccess;
  readonly #engineUser: EngineUser;
  /** By copy of `pg`. */
  readonly #copies = new Map<unknown, HeldClients>();
  #databaseUse: DatabaseUse = "unused";
  #firstUseAtMs = 0;
  /** Set for good by `serve`. */
  #isServer = false;
  /** Set for good by `use`. */
  #areExportsUsed = false;

  /** Throws for invalid settings, and then leaves nothing open. */
  constructor(attacher: Attacher, seen: SeenClients) {
    const { url, isUrlShared, isStoreShared, except, options } = settingsOf(process.env);
    const target = parsePostgresUrl(url, process.env);
    const isNeeded = (): boolean => this.#areExportsUsed || this.#node.hasStarted;
    this.#access = new DatabaseAccess({ target, usesClientCredentials: isUrlShared, seen, isNeeded });
    const credentials = isStoreShared ? this.#access : undefined;
    const { cache, node } = openProvisional(
      memberOptionsOf(options, Object.keys(options), "register"),
      (checked) => ({ hasMembers: memberLookupOf(checked, credentials), credentials }),
    );
    this.cache = cache as SharedCache;
    this.#node = node;
    try {
      this.#engineUser = engineUserOf(cache, { ...target, credentials: this.#access }, except);
    } catch (error) {
      void cache.close();
      throw error;
    }
    this.queries = new QueryCache(this.#engineUser, attacher);
  }

  get isInUse(): boolean {
    return this.#areExportsUsed || this.#copies.size > 0;
  }

  use(): void {
    if (this.#isServer && !this.#areExportsUsed) this.#node.start();
    this.#areExportsUsed = true;
  }

  serve(): void {
    this.#isServer = true;
    if (this.#areExportsUsed || this.#databaseUse !== "unused") this.#node.start();
  }

  announce(client: PgClient, pg: unknown, config: unknown): void {
    const { text = config, query_timeout: ownTimeoutMs } = Object(config);
    this.#access.recordStatement(client, text);
    const copy = this.#copyOf(client, pg);
    if (copy?.state === "hooked") this.#startIfLasting(client);
    copy?.announce(client, ownTimeoutMs);
  }

  holds(client: PgClient, pg: unknown): boolean {
    const copy = this.#copyOf(client, pg);
    // A statement that was held while its copy was being hooked isn't announced again.
    if (copy?.state === "hooked" && this.#databaseUse === "unused") this.#startIfLasting(client);
    return copy?.holds(client) ?? false;
  }

  end(client: PgClient): void {
    this.#access.recordEnd(client);
  }

  /**
   * Begins to hook the copy of `pg` at its first use. Undefined for a client of another database, and once the cache is
   * closing.
   */
  #copyOf(client: PgClient, pg: unknown): HeldClients | undefined {
    if (this.#node.isClosing || !this.#access.recordUse(client)) return undefined;
    if (!this.#copies.has(pg)) this.#copies.set(pg, new HeldClients(pg, this.#engineUser));
    return this.#copies.get(pg);
  }

  /** Records a use of the database, and starts the node if the table above says so. */
  #startIfLasting(client: PgClient): void {
    if (!hasLoggedIn(client)) return;
    const node = this.#node;
    const nowMs = systemRuntime.monotonicMs();
    if (this.#databaseUse === "unused") {
      this.#databaseUse = "used";
      this.#firstUseAtMs = nowMs;
    }
    const ageMs = nowMs - this.#firstUseAtMs;
    if (this.#isServer || !node.isProvisional || ageMs >= memberAfterMs) node.start();
    else if (ageMs >= clientAfterMs && this.#databaseUse === "used") {
      this.#databaseUse = "lookedUp";
      void node.startUnlessAlone();
    }
  }
}
