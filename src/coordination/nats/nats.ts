/** Coordination through NATS JetStream. */

import { jetstream, jetstreamManager, type StreamInfo } from "@nats-io/jetstream";
import { connect, type NatsConnection, type ServerInfo } from "@nats-io/transport-node";
import { backoff } from "../../base/backoff.ts";
import { isError, messageOf, RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { CertificateExpiry } from "../../net/tls/expiry.ts";
import type { Log } from "../../telemetry/log.ts";
import type {
  Bucket,
  BucketOptions,
  Coordination,
  CoordinationStatus,
  Presence,
  StoreEndpoint,
  StoreRoute,
} from "../coordination.ts";
import { requireBucketName } from "../names.ts";
import { NatsBucket } from "./bucket.ts";
import {
  type NatsCertificates,
  type NatsCredentials,
  openCredentials,
  urlAuthenticator,
} from "./credentials.ts";
import type { NatsFiles } from "./files.ts";
import { firstGreeting, type Greeting, readServerError } from "./greeting.ts";
import { identityCheck } from "./identity.ts";
import { localHostForNats, probeNatsPresence, registerNatsPresence } from "./presence.ts";
import { refusalOf, requirePayload } from "./refusal.ts";
import { type BucketReplicas, clusterOf, isUpdateDenied } from "./replicas.ts";
import { closedError, NatsSession } from "./session.ts";
import { NatsStream } from "./stream.ts";
import { type NatsServers, parseNatsUrls } from "./url.ts";
import type { NatsWatch } from "./watch.ts";

export interface NatsOptions {
  /** One or more comma-separated `nats://` or `tls://` URLs, optionally with `user:password@` or `token@`. */
  readonly url: string;
  /** The URL whose credentials are used for each connection. Default: `url`. */
  readonly currentUrl?: (() => string) | undefined;
  /** Credential and TLS files, used in addition to any credentials in the URL. */
  readonly files?: NatsFiles | undefined;
  /** JetStream domain; empty or absent: that of the connected server. */
  readonly domain?: string | undefined;
  /** Empty or absent: `_INBOX`. */
  readonly inboxPrefix?: string | undefined;
  /** For a server with `handshake_first`. */
  readonly tlsFirst?: boolean | undefined;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Total timeout for connecting to a server and checking that it has JetStream. */
  readonly connectTimeoutMs?: number;
  /** Timeout of one request, including the wait for a connection. */
  readonly requestTimeoutMs?: number;
  /** The connection's name in the server's monitoring. */
  readonly name?: string;
  /** Called for every request that NATS refuses or doesn't answer. */
  readonly failed?: (error: RingcacheError) => void;
}

/**
 * Kept short, because other nodes' presence probes may find a node absent if it stays disconnected for more
 * than 50 ms.
 */
const reconnectDelayMs = backoff({ firstMs: 20, maxMs: 767, factor: 1.2 });
/** Pings can be rare, because request timeouts already detect an unresponsive server. */
const pingIntervalMs = 120_000;
/** The number of distinct server errors that are remembered so that each is logged once per connection. */
const loggedErrorsKept = 100;
/** Before this version, a *clustered* server can let two concurrent compare-and-sets both succeed. */
const clusterVersionMin = [2, 12, 3] as const;

/**
 * Connects to NATS. Throws OPTION_INVALID for a bad URL, COORDINATION_REFUSED for a permanent error that an
 * operator must fix, and COORDINATION_UNAVAILABLE if no server is reachable or JetStream is disabled. It
 * succeeds if JetStream is merely not responding yet, which later requests handle.
 */
export async function connectNats(options: NatsOptions): Promise<NatsCoordination> {
  const { runtime, log, connectTimeoutMs = 3_500, requestTimeoutMs = 2_000 } = options;
  const servers = parseNatsUrls(options.url);
  const { location } = servers;
  const deadlineMs = runtime.monotonicMs() + connectTimeoutMs;
  const credentials = openCredentials(options.files ?? {}, runtime, log);
  const connection = await dial(servers, options, credentials, connectTimeoutMs);
  const domain = options.domain || undefined;
  const session = new NatsSession({
    domain,
    inboxPrefix: options.inboxPrefix || undefined,
    connection,
    jetstream: jetstream(connection, { domain, timeout: requestTimeoutMs }),
    manager: await jetstreamManager(connection, { domain, timeout: requestTimeoutMs, checkAPI: false }),
    runtime,
    log,
    location,
    requestTimeoutMs,
    failed: options.failed,
  });
  try {
    requirePayload(connection.info?.max_payload, location);
    await requireJetstream(session, Math.max(deadlineMs - runtime.monotonicMs(), 100), options.failed);
  } catch (error) {
    await connection.close();
    throw error;
  }
  return new NatsCoordination(session, credentials);
}

async function requireJetstream(
  session: NatsSession,
  timeout: number,
  failed: NatsOptions["failed"],
): Promise<void> {
  try {
    await jetstreamManager(session.connection, { domain: session.domain, timeout });
  } catch (error) {
    const translated = session.translate(error);
    if (translated.code === "COORDINATION_REFUSED") throw translated;
    if (isError(error) && error.name === "JetStreamNotEnabled") throw jetstreamMissing(session, error);
    failed?.(translated);
  }
}

export class NatsCoordination implements Coordination {
  readonly name = "NATS";
  readonly location: string;
  /** The version of the server at the initial connection. */
  readonly serverVersion: string;
  readonly certificates: () => readonly CertificateExpiry[];
  readonly #credentials: NatsCredentials;
  readonly #session: NatsSession;
  readonly #watches = new Set<NatsWatch>();
  readonly #replicas = new Map<string, BucketReplicas>();

  constructor(session: NatsSession, credentials: NatsCredentials) {
    this.certificates = credentials.expiries;
    this.#credentials = credentials;
    this.#session = session;
    this.location = session.location;
    this.serverVersion = session.connection.info?.version ?? "unknown";
    void this.#follow();
    void session.connection.closed().then((error) => this.#closed(error));
  }

  get watchFailure(): string {
    for (const { problem } of this.#watches) if (problem !== "") return problem;
    return "";
  }

  get warnings(): readonly string[] {
    const ofBuckets = [...this.#replicas.values()].flatMap(({ warning }) => warning ?? []);
    return [...ofBuckets, ...this.#credentials.warnings()];
  }

  get status(): CoordinationStatus {
    return this.#session.status;
  }

  /** NATS requires `ttlMs` to be at least 100. An existing bucket keeps the options that it was created with. */
  async openBucket(name: string, options: BucketOptions = {}): Promise<Bucket> {
    requireBucketName(name);
    const stream = await NatsStream.open(this.#session, name, options);
    if (this.#replicas.size === 0) warnOfOldCluster(this.#session, stream.info);
    this.#replicas.set(name, stream.replicas);
    return new NatsBucket(stream, this.#watches);
  }

  onStatus(listener: (status: CoordinationStatus) => void): () => void {
    return this.#session.onStatus(listener);
  }

  /**
   * A clustered server reports its cluster's name. A leaf node may not, so it is recognized by streams that
   * are in another domain or in a cluster.
   */
  get endpoint(): StoreEndpoint {
    const { connection, domain } = this.#session;
    const {
      server_id = "",
      cluster = "",
      domain: own,
    }: Partial<ServerInfo> & { domain?: string } = connection.info ?? {};
    const isRemote =
      (domain ?? own) !== own || [...this.#replicas.values()].some(({ isClustered }) => isClustered);
    return { server: server_id, isOnly: cluster === "" && !isRemote };
  }

  answerAs(name: string): () => void {
    return registerNatsPresence(this.#session, name);
  }

  seek(name: string, timeoutMs: number): Promise<Presence> {
    return probeNatsPresence(this.#session, name, timeoutMs);
  }

  localHost(): Promise<string> {
    return localHostForNats(this.#session);
  }

  async route(): Promise<StoreRoute> {
    const { client_ip = "", host = "" }: Partial<ServerInfo> = this.#session.connection.info ?? {};
    return { clientHost: client_ip, serverHost: host, isHosted: false };
  }

  async close(): Promise<void> {
    this.#closed();
    await this.#session.connection.close();
  }

  async #follow(): Promise<void> {
    const { connection, log, location } = this.#session;
    // A repeated error is logged only once.
    let loggedErrors = new RecentMap<true>(loggedErrorsKept);
    for await (const status of connection.status()) {
      if (status.type === "disconnect") {
        this.#session.setStatus("disconnected");
        log.warn({ event: "nats-disconnected", location }, "The connection to NATS is lost; reconnecting.");
      } else if (status.type === "reconnect") {
        this.#session.setStatus("connected");
        log.info({ event: "nats-reconnected", location }, "Connected to NATS again.");
        loggedErrors = new RecentMap(loggedErrorsKept);
      } else if (status.type === "error" && !isUpdateDenied(status.error)) {
        this.#session.onServerError(status.error);
        if (loggedErrors.has(status.error.message)) continue;
        loggedErrors.set(status.error.message, true);
        log.warn({ event: "nats-error", location, error: status.error.message }, "NATS reported an error.");
      }
    }
  }

  #closed(error?: unknown): void {
    if (this.#session.status === "closed") return;
    if (error) {
      this.#session.log.error(
        { event: "nats-closed", location: this.location, error: messageOf(error) },
        "The NATS connection was closed.",
      );
    }
    this.#session.setStatus("closed");
    for (const watch of [...this.#watches]) watch.end(closedError(error));
  }
}

async function dial(
  servers: NatsServers,
  options: NatsOptions,
  { authenticator: ofFile, certificates }: NatsCredentials,
  timeoutMs: number,
): Promise<NatsConnection> {
  const { files = {}, runtime, inboxPrefix, currentUrl = () => options.url } = options;
  const authenticator = [ofFile, urlAuthenticator(currentUrl)];
  const tlsFirst = options.tlsFirst ? (certificates ?? {}) : undefined;
  const deadlineMs = runtime.monotonicMs() + timeoutMs;
  const { server: first, requiresTls } = await probeServers(
    servers,
    runtime,
    timeoutMs,
    (files.cert ?? "") !== "",
    tlsFirst,
  );
  let established: NatsConnection | undefined;
  // Not a spread, which would replace the getters by their current values.
  const tls = Object.assign(certificates ?? {}, {
    handshakeFirst: tlsFirst !== undefined,
    checkServerIdentity: identityCheck(() => (established ? [established.getServer()] : servers.servers)),
  });
  const leftMs = Math.max(deadlineMs - runtime.monotonicMs(), 250);
  let attempts = 0;
  const connecting = connect({
    servers: [first, ...servers.servers.filter((server) => server !== first)],
    noRandomize: true,
    ...((servers.tls || requiresTls || certificates || tlsFirst) && { tls }),
    authenticator,
    ...(inboxPrefix && { inboxPrefix }),
    name: options.name ?? "ringcache",
    timeout: leftMs,
    maxReconnectAttempts: -1,
    ignoreAuthErrorAbort: true,
    pingInterval: pingIntervalMs,
    maxPingOut: 2,
    noAsyncTraces: true,
    reconnectDelayHandler: () => {
      // The client calls this on every iteration of its reconnect loop, so the backoff factor is small.
      return Math.round(reconnectDelayMs(++attempts) * (0.75 + runtime.random() / 4));
    },
  });
  let timer: { cancel(): void } | undefined;
  const late = new Promise<never>((_resolve, reject) => {
    timer = runtime.after(leftMs, () => reject(new Error(`no answer within ${timeoutMs} ms`)));
  });
  try {
    const connection = await Promise.race([connecting, late]);
    established = connection;
    void (async () => {
      for await (const status of connection.status()) if (status.type === "reconnect") attempts = 0;
    })();
    return connection;
  } catch (error) {
    // Close the connection if it is established after the timeout.
    connecting.then((connection) => connection.close()).catch(() => {});
    if (refusalOf(error, servers.location) !== undefined) throw unreachable(servers.location, error);
    throw unreachable(servers.location, (await readServerError(first, runtime, tlsFirst)) ?? error);
  } finally {
    timer?.cancel();
  }
}

/**
 * Returns the first server to send `INFO`. Also checks for a missing client certificate, because the client
 * library doesn't notice when a server disconnects for that reason.
 */
async function probeServers(
  { servers, location, tls }: NatsServers,
  runtime: Runtime,
  timeoutMs: number,
  hasCertificate: boolean,
  tlsFirst: NatsCertificates | undefined,
): Promise<Greeting> {
  let greeting: Greeting;
  try {
    greeting = await firstGreeting(servers, runtime, timeoutMs, tlsFirst);
  } catch (error) {
    // A `handshake_first` server waits for TLS before it sends `INFO`, while the client waits for `INFO`
    // before it starts TLS.
    const hint = tls && !tlsFirst ? "; if the server has `handshake_first`, use --nats-tls-first" : "";
    throw unreachable(location, new Error(`${messageOf(error)}${hint}`, { cause: error }));
  }
  if (!greeting.wantsCertificate || hasCertificate) return greeting;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    `The TLS connection to NATS at ${location} failed: the server requires a client certificate; set --nats-cert and --nats-key.`,
  );
}

function unreachable(location: string, error: unknown): RingcacheError {
  return (
    refusalOf(error, location) ??
    new RingcacheError(
      "COORDINATION_UNAVAILABLE",
      `No NATS server can be reached at ${location} (${messageOf(error)}): start one with \`nats-server -js\`, or use \`ringcache dev\`, which needs none. A folder or PostgreSQL can replace it: see the option \`coordination\`.`,
      { cause: error },
    )
  );
}

function jetstreamMissing({ location, domain }: NatsSession, error: unknown): RingcacheError {
  if (domain !== undefined) {
    const message = `The NATS server at ${location} can't reach the JetStream domain "${domain}": check --nats-domain and the leaf node's connection.`;
    return new RingcacheError("COORDINATION_UNAVAILABLE", message, { cause: error });
  }
  return new RingcacheError(
    "COORDINATION_UNAVAILABLE",
    `The NATS server at ${location} has no JetStream: start it with \`nats-server -js\` (behind a leaf node, set --nats-domain), or use \`ringcache dev\`, which needs none.`,
    { cause: error },
  );
}

function warnOfOldCluster({ connection, log, location }: NatsSession, stream: StreamInfo): void {
  const cluster = clusterOf(stream);
  const connected = connection.info?.cluster === cluster ? connection.info.version : undefined;
  // Behind a leaf node, the version is available only in the stream's metadata, which has it since 2.11.
  const version = connected ?? stream.config.metadata?.["_nats.ver"] ?? "older than 2.11";
  if (cluster === "" || !isOlder(version, clusterVersionMin)) return;
  log.warn(
    { event: "nats-old", location, version, cluster },
    `The clustered NATS server is ${version}: before ${clusterVersionMin.join(".")} two concurrent writes can both succeed, so upgrade it.`,
  );
}

/** Whether a version like `2.9.10` or `2.12.0-RC.1` comes before `than`. An unreadable one counts as older. */
export function isOlder(version: string, than: readonly [number, number, number]): boolean {
  const parts = version.split(/[.-]/, 3).map(Number);
  for (const [index, least] of than.entries()) {
    const part = parts[index];
    if (part === undefined || Number.isNaN(part)) return true;
    if (part !== least) return part < least;
  }
  return false;
}
