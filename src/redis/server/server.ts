/** The Redis server: listens on its ports, creates a `RedisConnection` for each client, and shuts down gracefully. */

import type { Reword } from "../../base/option-names.ts";
import type { Runtime } from "../../base/runtime.ts";
import { Scheduler } from "../../base/scheduler.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { isExposed, isLocalClient } from "../../net/addresses.ts";
import { BufferBudget, defaultBuffersBytesMax } from "../../net/buffer-budget.ts";
import { ClientListener } from "../../net/client-listener.ts";
import type { CacheService } from "../../node/cache-service.ts";
import type { Batch } from "../../node/routing/batch.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Users } from "../../users/users.ts";
import { Mastership } from "../cluster/mastership.ts";
import type { RingView } from "../cluster/ring-view.ts";
import { TrackedKeys } from "../commands/connection/tracked-keys.ts";
import { commandDefinitions } from "../commands/index.ts";
import type { Handlers } from "../execution/call.ts";
import type { Statistics } from "../execution/context.ts";
import type { RedisContext } from "../execution/session.ts";
import { hasWebAssembly } from "../lua/module.ts";
import { hubOf } from "../pubsub/hub.ts";
import { CommandCounts } from "../registry/command-counts.ts";
import { CommandTable } from "../registry/command-table.ts";
import { BufferPool } from "../resp/buffer-pool.ts";
import type { ClientSocket, CreateServer } from "../resp/client-socket.ts";
import { defaultRedisLimits, defaultScriptTimeoutMs, type RedisLimits } from "../resp/limits.ts";
import { tcpServer } from "../resp/socket-servers.ts";
import { enableScripting, scriptingOf } from "../scripting/scripting.ts";
import { RedisConnection } from "./connection.ts";
import { RequestBatch } from "./request-batch.ts";
import { Ticks } from "./ticks.ts";
import { TimeoutWatch } from "./timeouts.ts";

export interface RedisOptions {
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
  readonly service: CacheService;
  /** Undefined until the node has joined. */
  readonly ring: () => RingView | undefined;
  readonly log: Log;
  readonly runtime: Runtime;
  /** The address for Redis Cluster clients. Default: disabled. `always` and `auto` use the main port. */
  readonly cluster?: ClusterAddress | "always" | "auto";
  /** The users who may authenticate. Default: none are configured. */
  readonly users?: Users | undefined;
  /**
   * If there are no users, also serves remote clients without authentication. Default: only local clients are
   * served.
   */
  readonly isInsecure?: boolean;
  readonly limits?: Partial<RedisLimits>;
  /** The buffer budget shared by all of a node's servers. Default: a separate budget for this server. */
  readonly budget?: BufferBudget;
  /** Default: plain TCP. */
  readonly createServer?: CreateServer;
  /** Like Redis's `notify-keyspace-events`. Default: empty. */
  readonly notify?: string;
  readonly disableLua?: boolean;
  /** Default: {@link defaultScriptTimeoutMs} for the default request deadline. */
  readonly scriptTimeoutMs?: number;
  /** Applied to the replies that name a flag. */
  readonly reword?: Reword;
  /** Whether FLUSHDB and FLUSHALL keep the library's entries. Default: false. */
  readonly sparesLibrary?: boolean;
  /** Enables DEBUG SLEEP, for tests. */
  readonly debug?: boolean;
}

export interface ClusterAddress {
  readonly host: string;
  /** Default: the main port plus {@link clusterPortOffset}, or any free port if that is unavailable. */
  readonly port?: number;
}

/** Shared by all servers. */
const commands = new CommandTable(commandDefinitions);
const allHandlers: Handlers = Object.fromEntries(
  Object.entries(commandDefinitions).flatMap(([name, { handle }]) => (handle ? [[name, handle]] : [])),
);

const denied =
  "DENIED no users or password are configured, so only local clients are served: set --users or --redis-password, or --insecure to allow unauthenticated access";

/** The same offset that Redis uses for its cluster bus port. */
const clusterPortOffset = 10_000;

export interface RedisServer {
  readonly host: string;
  /** The bound port, even if 0 was requested. */
  readonly port: number;
  readonly kind: "redis";
  /** How many connections were refused because there were too many. */
  readonly refused: number;
  /** Login attempts with a wrong password. */
  readonly authFailures: number;
  /** Unsupported or oversized requests, by kind. */
  readonly refusals: Readonly<Record<string, number>>;
  /** The address for Redis Cluster clients; undefined if it is disabled. */
  readonly cluster: { readonly host: string; readonly port: number } | undefined;
  /**
   * Stops accepting connections, answers the requests in flight (for at most `closeTimeoutMs`), and then
   * closes every connection. The cache service must keep executing requests until this has resolved.
   */
  close(): Promise<void>;
}

/** Throws PORT_UNUSABLE. */
export async function startRedis(options: RedisOptions): Promise<RedisServer> {
  const server = new ServerContext(options);
  const { disableLua, scriptTimeoutMs = defaultScriptTimeoutMs(defaultNodeConfig.requestDeadlineMs) } =
    options;
  if (disableLua !== true && hasWebAssembly) enableScripting(server, commandDefinitions, scriptTimeoutMs);
  await server.open();
  const { host, port, clusterPort } = server;
  const clusterHost = typeof options.cluster === "object" ? options.cluster.host : host;
  const cluster = clusterPort === undefined ? undefined : { host: clusterHost, port: clusterPort };
  return {
    host,
    port,
    cluster,
    kind: "redis",
    get refused() {
      return server.statistics.rejected;
    },
    get authFailures() {
      return server.statistics.authFailures;
    },
    refusals: server.counts.refusals.counts,
    close: () => server.drain(),
  };
}

class ServerContext implements RedisContext {
  readonly service: CacheService;
  readonly log: Log;
  readonly runtime: Runtime;
  readonly scheduler: Scheduler;
  readonly limits: RedisLimits;
  readonly budget: BufferBudget;
  readonly commands = commands;
  readonly buffers = new BufferPool();
  readonly users: Users | undefined;
  readonly host: string;
  readonly debug: boolean;
  readonly reword: Reword | undefined;
  readonly sparesLibrary: boolean | undefined;
  readonly sessions = new Map<number, RedisConnection>();
  readonly tracked = new TrackedKeys(this);
  readonly statistics: Statistics;
  readonly counts: CommandCounts;
  port: number;
  clusterPort: number | undefined;
  readonly #notify: string;
  readonly #ring: () => RingView | undefined;
  readonly #cluster: RedisOptions["cluster"];
  readonly #createServer: CreateServer;
  /** Clients on other machines are refused. */
  readonly #isProtected: boolean;
  #mastership: Mastership | undefined;
  readonly #listener: ClientListener<RedisConnection>;
  #lastId = 0;
  #timeouts: TimeoutWatch | undefined;
  /** Created once the node has joined. */
  #batch: RequestBatch | undefined;
  #reads: Batch | undefined;
  readonly #ticks: Ticks;
  readonly #handlers: Handlers;

  constructor(options: RedisOptions) {
    const { service, log, runtime, host, port } = options;
    this.service = service;
    this.log = log;
    this.reword = options.reword;
    this.sparesLibrary = options.sparesLibrary;
    this.runtime = runtime;
    this.scheduler = new Scheduler(runtime);
    const sentBytes = (): number => this.statistics.bytesOut;
    this.#ticks = new Ticks(runtime, this.scheduler, () => this.#requestBatch(), sentBytes);
    this.host = host;
    this.port = port;
    this.limits = { ...defaultRedisLimits, ...options.limits };
    const sizeBytesMax = defaultBuffersBytesMax;
    this.budget = options.budget ?? new BufferBudget({ sizeBytesMax, runtime, log });
    this.#cluster = options.cluster;
    this.#createServer = options.createServer ?? tcpServer;
    this.users = options.users;
    this.users?.onChange(() => this.#disconnectChangedUsers());
    this.#isProtected = this.users === undefined && options.isInsecure !== true;
    this.#notify = options.notify ?? "";
    this.debug = options.debug ?? false;
    this.#ring = options.ring;
    const [startedMs, startedWallMs] = [runtime.monotonicMs(), runtime.wallMs()];
    const counted = { authFailures: 0, connections: 0, rejected: 0, commands: 0, bytesIn: 0, bytesOut: 0 };
    this.counts = new CommandCounts(runtime, log);
    this.#handlers = this.counts.counting(allHandlers);
    this.statistics = { startedMs, startedWallMs, ...counted };
    this.#listener = new ClientListener<RedisConnection>({
      ...this.limits,
      connectionsMax: this.limits.clientsMax,
      api: "redis",
      who: "Redis",
      runtime,
      log,
      receivedBytes: ({ socket }) => socket.bytesRead,
      // As in Redis, a client that has sent anything is never closed for being idle.
      isIdle: () => false,
      isBusy: (connection) => connection.isBusy,
      refuse: (connection) => this.#refuse(connection),
    });
  }

  get ring(): RingView | undefined {
    return this.#ring();
  }

  get notify(): string {
    return this.service.runtimeConfig?.overrides.notify ?? this.#notify;
  }

  get detectsClusterClients(): boolean {
    return this.#cluster === "auto";
  }

  get reads(): Batch | undefined {
    this.#reads ??= this.service.batch();
    return this.#reads;
  }

  get mastership(): Mastership | undefined {
    const { ring } = this;
    if (ring !== undefined) this.#mastership ??= new Mastership(ring, this.runtime);
    return this.#mastership;
  }

  async open(): Promise<void> {
    this.port = await this.#listen(this.host, this.port, this.#cluster === "always");
    this.#timeouts = new TimeoutWatch(this, this.sessions);
    if (typeof this.#cluster === "string") this.clusterPort = this.port;
    if (typeof this.#cluster !== "object") return;
    const { host, port = this.port + clusterPortOffset } = this.#cluster;
    try {
      this.clusterPort = await this.#listen(host, port, true);
    } catch (error) {
      if (this.#cluster.port !== undefined) {
        await this.drain();
        throw error;
      }
      // Any port will do, because clients can learn it from the slot map on the main port.
      this.clusterPort = await this.#listen(host, 0, true);
    }
  }

  async #listen(host: string, port: number, isOnClusterPort: boolean): Promise<number> {
    const server = this.#createServer((socket) => this.#accept(socket, host, isOnClusterPort));
    return await this.#listener.open(server, host, port);
  }

  #accept(socket: ClientSocket, host: string, isOnClusterPort: boolean): void {
    this.statistics.connections++;
    const id = ++this.#lastId;
    const connection = new RedisConnection(id, socket, this, {
      ticks: this.#ticks,
      handlers: this.#handlers,
      isOnClusterPort,
      ended: () => this.sessions.delete(id),
    });
    this.sessions.set(id, connection);
    connection.socket.on("close", () => {
      this.sessions.delete(id);
      this.#listener.left(connection);
    });
    this.#listener.enter(connection);
    // A connection that was reset before it was accepted has no remote address.
    const isLocal = socket.remoteAddress === undefined ? !isExposed(host) : isLocalClient(socket);
    if (this.#isProtected && !isLocal) connection.closeWithError(denied);
  }

  /** Disconnects the clients of users whose permissions or password have changed. */
  #disconnectChangedUsers(): void {
    for (const session of this.sessions.values()) {
      const { user } = session;
      if (user !== undefined && !this.users!.has(user))
        session.closeWithError("NOAUTH this user has changed: authenticate again");
    }
  }

  #refuse(connection: RedisConnection): void {
    this.statistics.rejected++;
    connection.closeWithError("ERR max number of clients reached");
  }

  #requestBatch(): RequestBatch | undefined {
    const batch = this.#batch === undefined ? this.service.batch() : undefined;
    if (batch !== undefined)
      this.#batch = new RequestBatch(batch, this.ring!.map.assignments.length, this.counts);
    return this.#batch;
  }

  async drain(): Promise<void> {
    this.service.joinWait?.end();
    await this.#listener.drain();
    await hubOf(this).flush();
    await scriptingOf(this)?.close();
    this.#timeouts?.stop();
  }
}
