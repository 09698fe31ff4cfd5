/**
 * What every front door does alike with its connections. It takes in as many as it may have, so that descriptors are left for the coordination store, the other
 * nodes and files; a flood of connections that say nothing doesn't keep others out, as the oldest of those gives way. And it closes without
 * cutting anyone off.
 */

import { keptAlive, type Runtime, sleep } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { listenOn, type PortServer } from "./listening.ts";

/** Connections that were refused and whose clients may still read why, as a share of all. Beyond it the oldest is closed at once. */
const leavingShare = 1 / 4;
const leavingMost = 64;
/** In how many connections an idle one is looked for. */
const looksMax = 16;
const tellEveryMs = 60_000;
/** How often a door that closes looks at its connections. */
const sweepMs = 20;

export interface ClientListenerOptions<C> {
  readonly door: "http" | "redis";
  /** Begins the sentence that says why a port is no good. */
  readonly who: string;
  readonly connectionsMax: number;
  /** How long an operation may take that is under way when the door closes. */
  readonly closeTimeoutMs: number;
  /** A connection without anything under way stays open so long after the door was told to close. */
  readonly closeGraceMs: number;
  readonly runtime: Runtime;
  readonly log: Log;
  /** All bytes that have come from its client. */
  receivedBytes(connection: C): number;
  /** Whether a connection that was used before may be closed for the sake of a new one. */
  isIdle(connection: C): boolean;
  /** Something was asked and isn't answered, or an answer isn't sent. */
  isBusy(connection: C): boolean;
  /** Answers the client, and closes the connection soon. */
  refuse(connection: C): void;
}

export class ClientListener<C extends { destroy(): void }> {
  /** How many connections were refused because there were too many. */
  refused = 0;
  readonly #options: ClientListenerOptions<C>;
  readonly #leavingMax: number;
  readonly #servers: PortServer[] = [];
  /** Each set is in the order of age. */
  readonly #inside = new Set<C>();
  /** Those of them that had sent nothing when they were last looked at. */
  readonly #silent = new Set<C>();
  /** Those that were refused, and are still open. */
  readonly #leaving = new Set<C>();
  /** How many were accepted in all. */
  #accepted = 0;
  /** Of those that were refused, how many the log has told. */
  #told = 0;
  #toldMs = Number.NEGATIVE_INFINITY;
  #drained: Promise<void> | undefined;

  constructor(options: ClientListenerOptions<C>) {
    this.#options = options;
    this.#leavingMax = Math.min(leavingMost, Math.ceil(options.connectionsMax * leavingShare));
  }

  /** All that are open. */
  *connections(): Iterable<C> {
    yield* this.#inside;
    yield* this.#leaving;
  }

  get isDraining(): boolean {
    return this.#drained !== undefined;
  }

  /** Resolves with the port. Throws PORT_UNUSABLE. */
  async open(server: PortServer, host: string, port: number): Promise<number> {
    const { who, door, log } = this.#options;
    const actualPort = await listenOn(server, who, host, port);
    // For want of file descriptors, say: it concerns one connection, and the door goes on.
    server.on("error", (error) =>
      log.error({ event: "door-failed", door, err: error }, `the ${who} port can't accept a connection`),
    );
    this.#servers.push(server);
    return actualPort;
  }

  /** Takes a new connection in. If that is one too many, refuses one: a silent one, else an idle one, else the new one. */
  enter(connection: C): void {
    this.#accepted++;
    if (this.#inside.size >= this.#options.connectionsMax) {
      const leaving = this.#oldestSilent() ?? this.#anyIdle() ?? connection;
      this.#refuse(leaving);
      if (leaving === connection) return;
    }
    this.#inside.add(connection);
    this.#silent.add(connection);
  }

  /** To be called when a connection has closed. */
  left(connection: C): void {
    this.#inside.delete(connection);
    this.#silent.delete(connection);
    this.#leaving.delete(connection);
  }

  #oldestSilent(): C | undefined {
    for (const connection of this.#silent) {
      if (this.#options.receivedBytes(connection) === 0) return connection;
      this.#silent.delete(connection);
    }
    return undefined;
  }

  #anyIdle(): C | undefined {
    let looks = 0;
    for (const connection of this.#inside) {
      if (this.#options.isIdle(connection)) return connection;
      if (++looks === looksMax) return undefined;
      // The next search begins behind it.
      this.#inside.delete(connection);
      this.#inside.add(connection);
    }
    return undefined;
  }

  #refuse(connection: C): void {
    this.left(connection);
    this.#leaving.add(connection);
    this.#options.refuse(connection);
    if (this.#leaving.size > this.#leavingMax) {
      const [oldest] = this.#leaving;
      this.#leaving.delete(oldest!);
      oldest!.destroy();
    }
    this.#tell();
  }

  #tell(): void {
    const { door, connectionsMax, runtime, log } = this.#options;
    this.refused++;
    const nowMs = runtime.monotonicMs();
    if (nowMs - this.#toldMs < tellEveryMs) return;
    log.warn(
      { event: "door-full", door, connectionsMax, refused: this.refused - this.#told },
      `the ${door === "http" ? "HTTP" : "Redis"} server reached its limit of ${connectionsMax} connections; new ones are refused`,
    );
    this.#toldMs = nowMs;
    this.#told = this.refused;
  }

  /**
   * Stops accepting, and closes every connection. A client may be sending on one that looks quiet from here: left open a moment longer, such
   * a request is answered rather than cut off.
   */
  drain(): Promise<void> {
    this.#drained ??= this.#drain();
    return this.#drained;
  }

  async #drain(): Promise<void> {
    await this.#acceptAll();
    const { runtime, closeTimeoutMs, isBusy } = this.#options;
    const deadlineMs = runtime.monotonicMs() + closeTimeoutMs;
    const closings = this.#servers.map((server) => new Promise<void>((closed) => server.close(closed)));
    const stopSweeping = this.#sweep(deadlineMs);
    await Promise.all(closings);
    // A connection outlives its socket while it executes what the client sent before it left.
    while (runtime.monotonicMs() < deadlineMs && [...this.connections()].some(isBusy)) {
      await keptAlive(runtime, sleep(runtime, sweepMs));
    }
    stopSweeping();
    for (const connection of this.connections()) connection.destroy();
  }

  /**
   * To their clients, connections that the kernel holds are open; it resets them when the port closes. Node accepts one for each port and
   * turn, so a turn without any has found none left. What stays is a connection that comes in the microseconds between that look and the end
   * of the port.
   */
  async #acceptAll(): Promise<void> {
    const { runtime, closeTimeoutMs } = this.#options;
    const endMs = runtime.monotonicMs() + closeTimeoutMs;
    const nextTurn = (): Promise<void> => new Promise((resolve) => runtime.soon(resolve));
    await nextTurn();
    let before: number;
    do {
      before = this.#accepted;
      await nextTurn();
    } while (this.#accepted > before && runtime.monotonicMs() < endMs);
  }

  /** Closes each connection once it has been quiet for the grace, and all at the deadline. Returns what ends that. */
  #sweep(deadlineMs: number): () => void {
    const { runtime, closeGraceMs, isBusy, receivedBytes } = this.#options;
    const seen = new WeakMap<C, { readonly bytes: number; readonly quietSinceMs: number }>();
    let isOver = false;
    const sweep = (): void => {
      if (isOver) return;
      const nowMs = runtime.monotonicMs();
      for (const connection of this.connections()) {
        const before = seen.get(connection);
        const bytes = receivedBytes(connection);
        const isQuiet = before?.bytes === bytes && !isBusy(connection);
        const quietSinceMs = isQuiet ? before.quietSinceMs : nowMs;
        seen.set(connection, { bytes, quietSinceMs });
        if (nowMs >= deadlineMs || (isQuiet && nowMs - quietSinceMs >= closeGraceMs)) connection.destroy();
      }
      // After the input of a turn has been read, so that what has come by then counts.
      runtime.after(sweepMs, () => runtime.soon(sweep));
    };
    sweep();
    return () => {
      isOver = true;
    };
  }
}
