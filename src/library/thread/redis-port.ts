/** The loopback port of the library's Redis server. */
import { type AddressInfo, type ListenOptions, Server, type Socket } from "node:net";
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { listenOn, type PortServer } from "../../net/listening.ts";
import type { ClientSocket } from "../../redis/resp/client-socket.ts";
import { ResetTolerantSocket } from "../../redis/resp/reset-tolerant-socket.ts";
import { tcpOptions } from "../../redis/resp/socket-servers.ts";
import type { Log } from "../../telemetry/log.ts";

const retryMs = 250;
/** The application may keep sending requests, so a closing port reads them only for this long. */
const lastInputMs = 250;

/**
 * Listening never fails, but is retried: another program may take the port while a dead thread is being replaced, and the
 * clients know no other one.
 */
export class RedisPort implements PortServer {
  /** Why the latest attempt to listen has failed. */
  failure: RingcacheError | undefined;
  readonly #runtime: Runtime;
  readonly #log: Log;
  /** Only the clients' ends keep the process alive. */
  readonly #server = new Server(tcpOptions, (socket) => this.#connected(socket.unref())).unref();
  readonly #accepted = new Set<ResetTolerantSocket>();
  /** Connections that wait for {@link release}. Undefined afterwards. */
  #held: Socket[] | undefined = [];
  #accept!: (socket: ClientSocket) => void;
  #attempt: Promise<void> | undefined;
  #retry: Timer | undefined;

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  /** See `CreateServer`. */
  serve(accept: (socket: ClientSocket) => void): PortServer {
    this.#accept = accept;
    return this;
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const socket of held) if (!socket.destroyed) this.#connected(socket);
  }

  listen(options: ListenOptions, listening: () => void): void {
    this.#attempt = listenOn(this.#server, "Redis", options.host!, options.port!).then(
      () => {
        this.failure = undefined;
        listening();
      },
      (error: RingcacheError) => {
        if (this.failure === undefined) this.#warn(error);
        this.failure = error;
        this.#retry = this.#runtime.after(retryMs, () => this.listen(options, listening));
      },
    );
  }

  /** Resolves with whether the port is open. */
  async stopRetrying(): Promise<boolean> {
    await this.#attempt;
    this.#retry?.cancel();
    return this.#server.listening;
  }

  address(): AddressInfo | string | null {
    return this.#server.address();
  }

  close(closed: () => void): void {
    for (const socket of this.#held ?? []) socket.destroy();
    this.#runtime.after(lastInputMs, () => {
      for (const socket of this.#accepted) socket.cutInput();
    });
    this.#server.close(closed);
  }

  on(name: "error", listener: (error: Error) => void): void {
    this.#server.on(name, listener);
  }

  /** These two are for errors of `listen`, which has none. */
  once(): void {}
  off(): void {}

  #connected(socket: Socket): void {
    if (this.#held !== undefined) {
      this.#held.push(socket.on("error", () => {}));
      return;
    }
    const accepted = new ResetTolerantSocket(socket);
    this.#accepted.add(accepted);
    accepted.on("close", () => this.#accepted.delete(accepted));
    this.#accept(accepted);
  }

  #warn({ code, message }: RingcacheError): void {
    const warning = `${message} Redis clients can't connect until a retry succeeds.`;
    this.#log.warn({ event: "redis-port-failed", error: message }, warning);
    process.emitWarning(warning, { type: "RingcacheWarning", code });
  }
}
