/** Coordination through PostgreSQL 13 or newer. `docs/contributing/internals/postgres.md` describes the mechanism. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { plainAddress } from "../../net/addresses.ts";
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
import { PostgresBucket } from "./bucket.ts";
import { BucketPoller } from "./bucket-poller.ts";
import { PostgresConnection } from "./connection.ts";
import type { CredentialSource } from "./credentials.ts";
import { closedError } from "./errors.ts";
import { PostgresPresence } from "./presence.ts";
import { PublicationGuard } from "./publications.ts";
import { routeOf } from "./route.ts";
import { tableName } from "./schema.ts";
import { openSession } from "./session.ts";
import { backupWarningOf } from "./setup/backup-roles.ts";
import { changesChannel } from "./statements.ts";
import { certificatesOf } from "./tls.ts";
import { type PostgresTarget, parsePostgresUrl } from "./url.ts";

export interface PostgresOptions {
  /** `postgres://` or `postgresql://`. libpq's environment variables supply what it omits. */
  readonly url: string;
  /** The URL for each reconnect, which must name the same database. Default: `url`. */
  readonly currentUrl?: (() => string) | undefined;
  readonly credentials?: CredentialSource | undefined;
  /** Makes the table unlogged if the server has a standby. A crash then empties it, so this is only for nodes without a disk. */
  readonly sparesStandbys?: boolean | undefined;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Timeout of one request, including the wait for a connection. Default: 2,000. */
  readonly requestTimeoutMs?: number;
  /** How long after a server restart or a lost connection no node is reported as absent. Default: 10,000. */
  readonly presenceGraceMs?: number;
  /** Called for every request that PostgreSQL refuses or doesn't answer. */
  readonly failed?: ((error: RingcacheError) => void) | undefined;
}

const pooledWarning =
  "PostgreSQL is reached through a transaction pooler, so a crash is detected only when its lease expires: " +
  "use a direct or session-mode URL for faster failover";

/**
 * Connects, and creates the table if it is missing. Throws OPTION_INVALID for a bad URL or file,
 * COORDINATION_REFUSED for a permanent error that an operator must fix, and COORDINATION_UNAVAILABLE if no
 * primary is reachable.
 */
export async function connectPostgres(options: PostgresOptions): Promise<Coordination> {
  const { runtime, log, failed, requestTimeoutMs = 2_000, presenceGraceMs = 10_000 } = options;
  const target = { ...parsePostgresUrl(options.url, process.env), credentials: options.credentials };
  const session = await openSession(target, runtime);
  let latest: { url: string; target: PostgresTarget } = { url: options.url, target };
  // Parsing may read a service file, whose later edits must not move a running node to another database.
  const currentTarget = (): PostgresTarget => {
    const url = options.currentUrl?.() ?? latest.url;
    if (url !== latest.url) latest = { url, target: parsePostgresUrl(url, process.env) };
    return latest.target;
  };
  const connection = new PostgresConnection(session, {
    target,
    currentTarget,
    runtime,
    log,
    requestTimeoutMs,
    failed,
  });
  const certificates = certificatesOf(() => currentTarget().tls, runtime, log);
  const publications = new PublicationGuard(connection, log, options.sparesStandbys === true);
  const coordination = new PostgresCoordination(connection, publications, presenceGraceMs, certificates);
  if (session.hasCreatedTable) await warnOfBackups(connection, log);
  try {
    await publications.start();
  } catch (error) {
    await coordination.close();
    throw error;
  }
  return coordination;
}

async function warnOfBackups(connection: PostgresConnection, log: Log): Promise<void> {
  const { schema, location } = connection.target;
  const warning = await backupWarningOf(
    async (sql) => (await connection.run(({ client }) => client.query(sql)))[0],
    schema,
    tableName,
  );
  if (warning !== undefined) log.warn({ event: "backup-denied", location }, warning);
}

class PostgresCoordination implements Coordination {
  readonly name = "PostgreSQL";
  readonly location: string;
  readonly applicationSchema: string;
  readonly endpoint: StoreEndpoint;
  readonly certificates: () => readonly CertificateExpiry[];
  readonly #connection: PostgresConnection;
  readonly #publications: PublicationGuard;
  readonly #poller: BucketPoller;
  readonly #presence: PostgresPresence;
  readonly #buckets: PostgresBucket[] = [];

  constructor(
    connection: PostgresConnection,
    publications: PublicationGuard,
    graceMs: number,
    certificates: () => readonly CertificateExpiry[],
  ) {
    this.certificates = certificates;
    this.location = connection.target.location;
    this.applicationSchema = connection.session!.applicationSchema;
    // Nodes only ever connect to the primary.
    this.endpoint = { server: this.location, isOnly: true };
    this.#connection = connection;
    this.#publications = publications;
    this.#poller = new BucketPoller(connection);
    // A node is marked dead on the revision of its last renewal, which the poller may not have polled yet.
    // Behind a pooler, this also fetches the resulting partition map sooner.
    this.#presence = new PostgresPresence({ connection, graceMs, suspected: () => this.#poller.hint() });
    // The presence marker rows (see `presence.ts`) are lost together with the buckets, so rewrite them.
    this.#poller.onLoss = () => this.#presence.publish();
    const changes = changesChannel(connection.target.schema);
    connection.onNotification = (channel, payload) => {
      if (channel === changes) this.#poller.hint(payload);
      else this.#presence.notified(channel, payload);
    };
  }

  get status(): CoordinationStatus {
    return this.#connection.status;
  }

  get mayLackPresence(): boolean {
    return this.status === "connected";
  }

  get watchFailure(): string {
    return this.#poller.problem;
  }

  get warnings(): readonly string[] {
    const { session, target } = this.#connection;
    return [
      ...target.warnings,
      this.#publications.warning,
      session?.isPooled === true ? pooledWarning : "",
    ].filter((warning) => warning !== "");
  }

  async openBucket(name: string, options: BucketOptions = {}): Promise<Bucket> {
    requireBucketName(name);
    if (options.ttlMs !== undefined) throw new RingcacheError("INTERNAL", "PostgreSQL buckets have no TTL.");
    const bucket = await PostgresBucket.open(name, options, this.#connection, this.#poller);
    if (this.status === "closed") throw closedError();
    this.#buckets.push(bucket);
    return bucket;
  }

  answerAs(name: string): () => void {
    requireBucketName(name);
    return this.#presence.registerPresence(name);
  }

  async seek(name: string, timeoutMs: number): Promise<Presence> {
    requireBucketName(name);
    return this.#presence.probePresence(name, timeoutMs);
  }

  localHost(): Promise<string> {
    return this.#connection.run(async ({ client }) => plainAddress(client.localAddress ?? "127.0.0.1"));
  }

  route(): Promise<StoreRoute> {
    return this.#connection.run(({ client }) => routeOf(client));
  }

  onStatus(listener: (status: CoordinationStatus) => void): () => void {
    return this.#connection.onStatus(listener);
  }

  async close(): Promise<void> {
    const closed = this.#connection.close();
    for (const bucket of this.#buckets.splice(0)) bucket.end(closedError());
    await closed;
    // `soon` runs callbacks in order, so every watch has been notified when this resolves.
    await new Promise<void>((resolve) => this.#connection.runtime.soon(resolve));
  }
}
