/**
 * Presence in PostgreSQL. A node holds an advisory lock for each name that it registers, and the server
 * releases it when the session ends. A free lock means absent. A held lock proves nothing, because a session
 * can outlive its machine, so a node counts as present only if it replies to a notification.
 *
 * A false "absent" would be taken as evidence of a crash. A free lock therefore means "unknown":
 * - shortly after a restart or after this node lost its own session, since the others may be reconnecting
 *   too;
 * - for a node behind a transaction pooler, which can hold no lock and keeps a marker row instead.
 */

import { createHash } from "node:crypto";
import { RecentMap } from "../../base/recent-map.ts";
import type { Timer } from "../../base/runtime.ts";
import type { Presence } from "../coordination.ts";
import type { PostgresConnection } from "./connection.ts";
import { tableIn } from "./schema.ts";
import type { Session } from "./session.ts";
import { channelOf, writeSettings } from "./statements.ts";

export interface PresenceOptions {
  readonly connection: PostgresConnection;
  /** How long live nodes may need to reconnect. */
  readonly graceMs: number;
  /** Called when a probed node may have crashed. */
  suspected(): void;
}

/** State that is reset with each new session. */
interface SessionState {
  /** The names whose locks the session holds. */
  readonly locked: Set<string>;
  /** Names that have replied during this session. Their nodes have reconnected, so they need no grace period. */
  readonly answered: RecentMap<true>;
  readonly graceEndsAtMs: number;
  isListening: boolean;
}

/** One statement that checks a name's presence, shared by all callers that arrive before it is sent. */
interface Probe {
  readonly name: string;
  readonly token: string;
  readonly result: Promise<Presence>;
  settle(presence: Presence): void;
}

/** Not a valid bucket name. A marker's revision is the time of its last refresh, in seconds. */
const markerBucket = ".pooled";
const markerRefreshMs = 30_000;
const markerLifeSeconds = 86_400;
const retryMs = 250;
/**
 * Limits how often `suspected` is called behind a pooler, where a probe request is the only sign of a crash.
 * The crash detector probes every 10 ms.
 */
const suspectEveryMs = 100;
const answeredKept = 4_096;
/** Bounds the pending replies to pings, because any database role can send pings. */
const answersMax = 256;

export class PostgresPresence {
  readonly #options: PresenceOptions;
  readonly #connection: PostgresConnection;
  readonly #schema: string;
  readonly #replyChannel: string;
  readonly #names = new Set<string>();
  /** The names that have marker rows. */
  readonly #marked = new Set<string>();
  /** By name. */
  readonly #unsent = new Map<string, Probe>();
  /** By token. */
  readonly #probes = new Map<string, Probe>();
  #state: SessionState;
  #answers = 0;
  #suspectedAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(options: PresenceOptions) {
    const { connection, graceMs } = options;
    this.#options = options;
    this.#connection = connection;
    this.#schema = connection.target.schema;
    this.#replyChannel = channelOf(this.#schema, this.#newToken());
    this.#state = newState(connection.session!.serverStartedAtMs + graceMs);
    connection.onStatus((status) => {
      this.#state = newState(connection.runtime.monotonicMs() + graceMs);
      for (const probe of [...this.#probes.values()]) probe.settle("unknown");
      this.#timer?.cancel();
      if (status === "connected") this.publish();
    });
  }

  registerPresence(name: string): () => void {
    this.#names.add(name);
    this.publish();
    return () => {
      if (this.#names.delete(name)) this.publish();
    };
  }

  probePresence(name: string, timeoutMs: number): Promise<Presence> {
    const { runtime, session } = this.#connection;
    if (session?.isPooled === true && runtime.monotonicMs() - this.#suspectedAtMs >= suspectEveryMs) {
      this.#suspectedAtMs = runtime.monotonicMs();
      this.#options.suspected();
    }
    if (session === undefined || session.isPooled) return Promise.resolve("unknown");
    // A session's own lock never conflicts with it.
    if (this.#names.has(name)) return Promise.resolve("present");
    const probe = this.#unsent.get(name) ?? this.#startProbe(name);
    const timer = runtime.after(timeoutMs, () => probe.settle("unknown"));
    return probe.result.finally(() => timer.cancel());
  }

  /** Handles an answer to a probe, or a ping, whose payload is the reply channel and a token. */
  notified(channel: string, payload: string): void {
    if (channel === this.#replyChannel) {
      const probe = this.#probes.get(payload);
      if (probe === undefined) return;
      this.#state.answered.set(probe.name, true);
      probe.settle("present");
      return;
    }
    const ping = /^(ringcache_[0-9a-f]{32}) ([0-9a-f]{16})$/.exec(payload);
    const isOwn = [...this.#names].some((name) => this.#pingChannel(name) === channel);
    if (ping === null || !isOwn || this.#answers >= answersMax) return;
    this.#answers++;
    void this.#connection
      .run(({ client }) => client.query("SELECT pg_notify($1, $2)", ping.slice(1)))
      .catch(() => {})
      .finally(() => this.#answers--);
  }

  /** Updates the locks or marker rows to match the registered names. Retries automatically. */
  publish(): void {
    if (this.#connection.status !== "connected") return;
    this.#connection
      .run((session) => (session.isPooled ? this.#mark(session) : this.#lock(session)))
      .catch(() => this.#publishAfter(retryMs));
  }

  #publishAfter(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#connection.runtime.after(delayMs, () => this.publish());
  }

  /** The locks are shared, so that a lingering earlier session of this node doesn't block them. */
  async #lock({ client }: Session): Promise<void> {
    const { locked } = this.#state;
    for (const name of this.#names) {
      if (locked.has(name)) continue;
      await client.query(
        `LISTEN ${this.#pingChannel(name)}; SELECT pg_advisory_lock_shared(${this.#lockKey(name)})`,
      );
      locked.add(name);
    }
    for (const name of locked) {
      if (this.#names.has(name)) continue;
      await client.query(
        `UNLISTEN ${this.#pingChannel(name)}; SELECT pg_advisory_unlock_shared(${this.#lockKey(name)})`,
      );
      locked.delete(name);
    }
  }

  /** Writes this node's marker rows, and removes those that crashed nodes left more than a day ago. */
  async #mark({ client }: Session): Promise<void> {
    const names = [...this.#names];
    const ended = [...this.#marked].filter((name) => !this.#names.has(name));
    if (names.length + ended.length === 0) return;
    for (const name of names) this.#marked.add(name);
    const table = tableIn(this.#schema);
    await client.query(
      `WITH removed AS (
        DELETE FROM ${table} WHERE ${writeSettings} AND bucket = '${markerBucket}' AND key <> ALL ($1::text[])
          AND (key = ANY ($2::text[]) OR revision < extract(epoch FROM now()) - ${markerLifeSeconds})
      )
      INSERT INTO ${table} (bucket, key, generation, revision)
      SELECT '${markerBucket}', unnest($1::text[]), '', extract(epoch FROM now()) WHERE ${writeSettings}
      ON CONFLICT (bucket, key) DO UPDATE SET revision = excluded.revision`,
      [names, ended],
    );
    for (const name of ended) this.#marked.delete(name);
    this.#publishAfter(markerRefreshMs);
  }

  #startProbe(name: string): Probe {
    const token = this.#newToken();
    const { promise: result, resolve } = Promise.withResolvers<Presence>();
    const probe: Probe = {
      name,
      token,
      result,
      settle: (presence) => {
        this.#probes.delete(token);
        if (this.#unsent.get(name) === probe) this.#unsent.delete(name);
        resolve(presence);
      },
    };
    this.#probes.set(token, probe);
    this.#unsent.set(name, probe);
    this.#connection.run((session) => this.#send(probe, session)).catch(() => probe.settle("unknown"));
    return probe;
  }

  /** If the lock is held, this pings its holder, and the answer or the timeout settles the probe. */
  async #send(probe: Probe, { client, backendPid }: Session): Promise<void> {
    const { name, token } = probe;
    if (!this.#probes.has(token)) return;
    if (this.#unsent.get(name) === probe) this.#unsent.delete(name);
    const state = this.#state;
    const isPastGrace =
      state.answered.has(name) || this.#connection.runtime.monotonicMs() >= state.graceEndsAtMs;
    if (!state.isListening) await client.query(`LISTEN ${this.#replyChannel}`);
    state.isListening = true;
    const [row] = await client.query(
      `SELECT free, pg_backend_pid() AS pid, CASE WHEN NOT free THEN pg_notify($2, $3) END,
        EXISTS (SELECT FROM ${tableIn(this.#schema)} WHERE bucket = '${markerBucket}' AND key = $4) AS pooled
      FROM pg_try_advisory_xact_lock($1::bigint) free`,
      [this.#lockKey(name), this.#pingChannel(name), `${this.#replyChannel} ${token}`, name],
    );
    // A proxy has moved this connection to another session, without its locks and channels.
    if (row?.pid !== backendPid) client.destroy(new Error("a proxy replaced the session"));
    else if (row.free === "t") {
      const isAbsent = isPastGrace && row.pooled === "f";
      if (isAbsent) this.#options.suspected();
      probe.settle(isAbsent ? "absent" : "unknown");
    }
  }

  #pingChannel(name: string): string {
    return channelOf(this.#schema, `ping ${name}`);
  }

  /** 63 bits, which makes a collision with the application's advisory locks negligible. */
  #lockKey(name: string): string {
    return String(createHash("sha256").update(`${this.#schema} ${name}`).digest().readBigUInt64BE() >> 1n);
  }

  #newToken(): string {
    return this.#connection.runtime.randomBytes(8).toString("hex");
  }
}

function newState(graceEndsAtMs: number): SessionState {
  return { locked: new Set(), answered: new RecentMap(answeredKept), graceEndsAtMs, isListening: false };
}
