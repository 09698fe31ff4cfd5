/**
 * Connection management shared by the HTTP and Redis servers. It limits connections, so that file descriptors
 * remain for the coordination store, peers and files. A flood of silent connections can't lock out other
 * clients, because the oldest silent one is dropped first. On shutdown, it drains connections without cutting
 * off requests.
 */

import { keptAlive, type Runtime, sleep } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { LogThrottle } from "../telemetry/log-throttle.ts";
import { listenOn, type PortServer } from "./listening.ts";

/**
 * Refused connections stay open briefly so that clients can read the error, up to this share of the
 * connection limit. Beyond it, the oldest is closed immediately.
 */
const leavingShare = 1 / 4;
const leavingMost = 64;
/** How many connections are examined to find an idle one. */
const idleProbesMax = 16;
const logEveryMs = 60_000;
/** How often a draining server checks its connections. */
const sweepMs = 20;

export interface ClientListenerOptions<C> {
  readonly api: "http" | "redis";
  /** The server's name in error messages. */
  readonly who: string;
  readonly connectionsMax: number;
  /** How long operations in progress may take once draining starts. */
  readonly closeTimeoutMs: number;
  /** How long a quiet connection stays open while draining. */
  readonly closeGraceMs: number;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Total bytes received from the client. */
  receivedBytes(connection: C): number;
  /** Whether a previously used connection may be closed to admit a new one. */
  isIdle(connection: C): boolean;
  /** Whether the connection has an unanswered request or an unsent reply. */
  isBusy(connection: C): boolean;
  /** Sends the client an error, and closes the connection soon. */
  refuse(connection: C): void;
}

export class ClientListener<C extends { destroy(): void }> {
  /** How many connections were refused because there were too many. */
  refused = 0;
  readonly #options: ClientListenerOptions<C>;
  readonly #leavingMax: number;
  readonly #servers: PortServer[] = [];
  /** Admitted connections. Each of these sets is ordered oldest first. */
  readonly #admitted = new Set<C>();
  /** Admitted connections that had sent nothing when last checked. */
  readonly #silent = new Set<C>();
  /** Refused connections that are still open. */
  readonly #leaving = new Set<C>();
  /** The total number of accepted connections. */
  #accepted = 0;
  readonly #logThrottle = new LogThrottle(logEveryMs);
  #drained: Promise<void> | undefined;

  constructor(options: ClientListenerOptions<C>) {
    this.#options = options;
    this.#leavingMax = Math.min(leavingMost, Math.ceil(options.connectionsMax * leavingShare));
  }

  /** All open connections. */
  *connections(): Iterable<C> {
    yield* this.#admitted;
    yield* this.#leaving;
  }

  get isDraining(): boolean {
    return this.#drained !== undefined;
  }

  /** Resolves with the port. Throws PORT_UNUSABLE. */
  async open(server: PortServer, host: string, port: number): Promise<number> {
    const { who, api, log } = this.#options;
    const actualPort = await listenOn(server, who, host, port);
    // An accept error, such as running out of file descriptors, affects only one connection, so the server
    // keeps running.
    server.on("error", (error) =>
      log.error({ event: "door-failed", door: api, err: error }, `the ${who} port can't accept a connection`),
    );
    this.#servers.push(server);
    return actualPort;
  }

  /** Admits a connection. At the limit, it refuses a silent connection, or else an idle one, or else the new one. */
  enter(connection: C): void {
    this.#accepted++;
    if (this.#admitted.size >= this.#options.connectionsMax) {
      const leaving = this.#oldestSilent() ?? this.#anyIdle() ?? connection;
      this.#refuse(leaving);
      if (leaving === connection) return;
    }
    this.#admitted.add(connection);
    this.#silent.add(connection);
  }

  /** Call when a connection has closed. */
  left(connection: C): void {
    this.#admitted.delete(connection);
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
    let probes = 0;
    for (const connection of this.#admitted) {
      if (this.#options.isIdle(connection)) return connection;
      if (++probes === idleProbesMax) return undefined;
      // Move it to the end, so that the next search examines other connections.
      this.#admitted.delete(connection);
      this.#admitted.add(connection);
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
    this.#logRefusal();
  }

  #logRefusal(): void {
    const { api, connectionsMax, runtime, log } = this.#options;
    this.refused++;
    const refused = this.#logThrottle.admit(runtime.monotonicMs());
    if (refused === 0) return;
    log.warn(
      { event: "door-full", door: api, connectionsMax, refused },
      `the ${api === "http" ? "HTTP" : "Redis"} server reached its limit of ${connectionsMax} connections; new ones are refused`,
    );
  }

  /**
   * Stops accepting, and closes every connection. A request may be in transit on a connection that looks
   * quiet, so each stays open for a grace period in which it is still answered.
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
   * Empties the kernel's accept backlog. Clients consider those connections open, but closing the port would
   * reset them. Node accepts one per port and tick, so a tick without any means that the backlog is empty.
   * Only a connection that arrives in the microseconds between that check and the close is still reset.
   */
  async #acceptAll(): Promise<void> {
    const { runtime, closeTimeoutMs } = this.#options;
    const endMs = runtime.monotonicMs() + closeTimeoutMs;
    const nextTick = (): Promise<void> => new Promise((resolve) => runtime.soon(resolve));
    await nextTick();
    let before: number;
    do {
      before = this.#accepted;
      await nextTick();
    } while (this.#accepted > before && runtime.monotonicMs() < endMs);
  }

  /**
   * Closes each connection once it has been quiet for the grace period, and all of them at the deadline.
   * Returns a function that stops the sweep.
   */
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
      // Sweep after the tick's input has been read, so that newly arrived data counts.
      runtime.after(sweepMs, () => runtime.soon(sweep));
    };
    sweep();
    return () => {
      isOver = true;
    };
  }
}
