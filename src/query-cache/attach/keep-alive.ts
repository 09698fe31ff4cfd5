/** Sends an empty query after hits, so that the server never sees a connection as idle for longer than the application does. */
import type { Runtime, Timer } from "../../base/runtime.ts";
import { type PgClient, whileHeld } from "./driver.ts";
import type { MessageInterceptor } from "./message-interceptor.ts";

export class KeepAlive {
  readonly #client: PgClient;
  readonly #interceptor: MessageInterceptor;
  readonly #runtime: Runtime;
  #repliedAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(client: PgClient, interceptor: MessageInterceptor, runtime: Runtime) {
    this.#client = client;
    this.#interceptor = interceptor;
    this.#runtime = runtime;
  }

  /** The server has finished a query, and restarted its idle timeout. */
  recordReply(): void {
    this.#repliedAtMs = this.#runtime.monotonicMs();
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Pings the server if it has been idle for `everyMs`. The hit must then wait for the returned promise. */
  beforeHit(everyMs: number): Promise<void> | undefined {
    return this.#leftMs(everyMs) <= 0 ? this.#ping() : undefined;
  }

  /** Schedules a ping. It is skipped during another statement, which reaches the server or schedules the next. */
  afterHit(everyMs: number): void {
    this.#timer ??= this.#runtime.after(this.#leftMs(everyMs), () => {
      this.#timer = undefined;
      if (this.#client.readyForQuery) void whileHeld(this.#client, () => this.#ping());
    });
  }

  #leftMs(everyMs: number): number {
    return this.#repliedAtMs + everyMs - this.#runtime.monotonicMs();
  }

  async #ping(): Promise<void> {
    if (!this.#client.connection.stream.destroyed) await this.#interceptor.select("");
    this.recordReply();
  }
}
