/** The loopback port of the library's Redis server. */
import { type AddressInfo, type ListenOptions, Server, type Socket } from "node:net";
import { RingcacheError } from "../../../base/errors.ts";
import type { Runtime, Timer } from "../../../base/runtime.ts";
import { listenOn, type PortServer } from "../../../net/listening.ts";
import type { ClientSocket } from "../../../redis/resp/client-socket.ts";
import { ResetTolerantSocket } from "../../../redis/resp/reset-tolerant-socket.ts";
import { tcpOptions } from "../../../redis/resp/socket-servers.ts";
import type { Log } from "../../../telemetry/log.ts";

const retryMs = 250;
/** The application may keep sending requests, so a closing port reads them only for this long. */
const lastInputMs = 250;

/**
 * A port that opens on demand, and retries if that fails: another program may take the port while a dead thread is
 * being replaced, and the clients know no other one.
 */
export class RedisPort implements PortServer {
  readonly #runtime: Runtime;
  readonly #log: Log;
  /** The server and its sockets are unreferenced, so that only the clients' sockets keep the process alive. */
  readonly #server = new Server(tcpOptions, (socket) => this.#connected(socket.unref())).unref();
  readonly #sockets = new Set<ResetTolerantSocket>();
  #accept!: (socket: ClientSocket) => void;
  #request!: { readonly options: ListenOptions; listening(): void };
  /** The latest attempt to listen. Resolves with its error. */
  #attempt: Promise<RingcacheError | undefined> | undefined;
  #retry: Timer | undefined;
  #isStopped = false;

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  /** See `CreateServer`. */
  serve(accept: (socket: ClientSocket) => void): PortServer {
    this.#accept = accept;
    return this;
  }

  /** Only records the arguments. {@link open} starts listening. */
  listen(options: ListenOptions, listening: () => void): void {
    this.#request = { options, listening };
  }

  /** Starts to listen, unless it has started or stopped before. Resolves with the error of the latest attempt. */
  async open(): Promise<RingcacheError | undefined> {
    if (this.#isStopped) return new RingcacheError("CLOSED", "the cache was closed");
    this.#attempt ??= this.#tryToListen(true);
    return await this.#attempt;
  }

  /** Stops the attempts to listen, and resolves with whether the port is open. */
  async stopOpening(): Promise<boolean> {
    this.#isStopped = true;
    await this.#attempt;
    this.#retry?.cancel();
    return this.#server.listening;
  }

  address(): AddressInfo | string | null {
    return this.#server.address();
  }

  close(closed: () => void): void {
    this.#runtime.after(lastInputMs, () => {
      for (const socket of this.#sockets) socket.cutInput();
    });
    this.#server.close(closed);
  }

  on(name: "error", listener: (error: Error) => void): void {
    this.#server.on(name, listener);
  }

  /** `once` and `off` do nothing: callers use them for errors of `listen`, which can't fail here. */
  once(): void {}
  off(): void {}

  async #tryToListen(isFirst: boolean): Promise<RingcacheError | undefined> {
    const { options, listening } = this.#request;
    try {
      await listenOn(this.#server, "Redis", options.host!, options.port!);
    } catch (error) {
      if (isFirst) this.#warn(error as RingcacheError);
      this.#retry = this.#runtime.after(retryMs, () => {
        this.#attempt = this.#tryToListen(false);
      });
      return error as RingcacheError;
    }
    listening();
    return undefined;
  }

  #connected(plain: Socket): void {
    const socket = new ResetTolerantSocket(plain);
    this.#sockets.add(socket);
    socket.on("close", () => this.#sockets.delete(socket));
    this.#accept(socket);
  }

  #warn({ code, message }: RingcacheError): void {
    const warning = `${message} Redis clients can't connect until a retry succeeds.`;
    this.#log.warn({ event: "redis-port-failed", error: message }, warning);
    process.emitWarning(warning, { type: "RingcacheWarning", code });
  }
}
