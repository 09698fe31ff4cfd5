/** Notices each copy of `pg` that the application loads, and asks before its clients send their queries. */
import { createRequire, Module } from "node:module";
import type { PgClient } from "../query-cache/attach/driver.ts";

/** Whether a connected client must keep its queries for now. `timeoutMs` is the last `query_timeout` that one of them had. */
type Holds = (client: PgClient, pg: unknown, timeoutMs: unknown) => boolean;

export class PgCopies {
  readonly #holds: Holds;
  readonly #prototypes = new WeakSet<PgClient>();
  readonly #modules = createRequire(process.execPath).cache;

  /** `pg` is CommonJS, so it calls `module.require` also if it is imported. Loader hooks would need a thread on Node 20. */
  constructor(holds: Holds) {
    this.#holds = holds;
    const inspect = (module: NodeJS.Module | undefined): void => this.#inspect(module);
    const { require } = Module.prototype;
    Module.prototype.require = function (this: NodeJS.Module, ...args: [id: string]) {
      if (args[0] === "pg-pool") inspect(this);
      return require.apply(this, args);
    };
    for (const module of Object.values(this.#modules)) inspect(module);
  }

  /** Adds a copy that Node.js hasn't loaded, such as one in a bundle. */
  add(pg: { readonly Client: unknown }): void {
    this.#watch(pg.Client, () => pg);
  }

  /** The main module of `pg` has loaded its client by the time it requires its pool. Its folder may have any name. */
  #inspect(module: NodeJS.Module | undefined): void {
    if (module === undefined || !/[\\/]lib[\\/]index\.js$/.test(module.filename)) return;
    const client = this.#modules[module.filename.replace(/index\.js$/, "client.js")];
    if (typeof client?.exports === "function") this.#watch(client.exports, () => module.exports);
  }

  #watch(Client: unknown, pg: () => unknown): void {
    const prototype: PgClient | undefined = Object(Client).prototype;
    if (typeof prototype?._pulseQueryQueue !== "function" || this.#prototypes.has(prototype)) return;
    this.#prototypes.add(prototype);
    const pulse = prototype._pulseQueryQueue;
    const holds = this.#holds;
    const timeouts = new WeakMap<PgClient, unknown>();
    // OpenTelemetry wraps `query` twice while `pg` loads, and would duplicate its spans if this wrapper were in between.
    void Promise.resolve().then(() => {
      const { query } = prototype;
      let isFirst = true;
      prototype.query = function (...args) {
        const timeoutMs = (args[0] as { query_timeout?: unknown } | undefined)?.query_timeout;
        if (timeoutMs) timeouts.set(this, timeoutMs);
        // Loading the rest of the package blocks the event loop, which must not use up the query's timeout.
        if (isFirst && this.connection.stream.writable) {
          isFirst = false;
          holds(this, pg(), timeoutMs);
        }
        return query.apply(this, args);
      };
    });
    prototype._pulseQueryQueue = function () {
      // `attach` tries out `pg` on a client that has no socket.
      const isConnected = this.readyForQuery && this.connection.stream.writable;
      if (!isConnected || !holds(this, pg(), timeouts.get(this))) pulse.call(this);
    };
  }
}
