/** Notices each copy of `pg` that the application loads, and asks before its clients send their queries. */
import { createRequire, Module } from "node:module";
import type { PgClient } from "../query-cache/attach/driver.ts";
import type { SeenClients } from "./seen-clients.ts";

export interface Gate {
  /** Called before `pg` starts the timer of a query. `config` is the first argument of `query`. */
  announce(client: PgClient, pg: unknown, config: unknown): void;
  /** Whether an idle client must keep its queries for now. */
  holds(client: PgClient, pg: unknown): boolean;
  /** The application has ended a client that has logged in. */
  end(client: PgClient): void;
}

export class PgCopies {
  isAnyLoaded = false;
  readonly #gate: () => Gate;
  readonly #seen: SeenClients;
  readonly #prototypes = new WeakSet<PgClient>();
  readonly #modules = createRequire(process.execPath).cache;

  /** `pg` is CommonJS, so it calls `module.require` also if it is imported. */
  constructor(gate: () => Gate, seen: SeenClients) {
    this.#gate = gate;
    this.#seen = seen;
    const inspect = (module: NodeJS.Module | undefined, Pool: unknown): void => this.#inspect(module, Pool);
    const { require } = Module.prototype;
    Module.prototype.require = function (this: NodeJS.Module, ...args: [id: string]) {
      const exported = require.apply(this, args);
      if (args[0] === "pg-pool") inspect(this, exported);
      return exported;
    };
    this.addLoaded();
  }

  /** Also finds a copy that a loader hook has provided as source text, which bypasses `module.require`. */
  addLoaded(): void {
    for (const module of Object.values(this.#modules)) this.#inspect(module);
  }

  /** Adds a copy that Node.js hasn't loaded, such as one in a bundle. */
  add(pg: { readonly Client: unknown; readonly Pool?: unknown }): void {
    this.#watch(pg.Client, pg.Pool, () => pg);
  }

  /** The main module of `pg` has loaded its client by the time it requires its pool. Its folder may have any name. */
  #inspect(module: NodeJS.Module | undefined, Pool?: unknown): void {
    if (module === undefined || !/[\\/]lib[\\/]index\.js$/.test(module.filename)) return;
    const client = this.#modules[module.filename.replace(/index\.js$/, "client.js")];
    if (typeof client?.exports === "function") this.#watch(client.exports, Pool, () => module.exports);
  }

  #watch(Client: unknown, Pool: unknown, pg: () => unknown): void {
    const prototype: PgClient | undefined = Object(Client).prototype;
    if (typeof prototype?._pulseQueryQueue !== "function" || this.#prototypes.has(prototype)) return;
    this.#prototypes.add(prototype);
    this.isAnyLoaded = true;
    const { _pulseQueryQueue: pulse, _connect: connect, end } = prototype;
    const gate = this.#gate;
    const seen = this.#seen;
    // OpenTelemetry wraps `query` twice while `pg` loads, and would duplicate its spans if this wrapper were in between.
    void Promise.resolve().then(() => {
      const { query } = prototype;
      prototype.query = function (...args) {
        // Loading the rest of the package blocks the event loop, which must not use up the query's timeout.
        if (hasSocket(this)) gate().announce(this, pg(), args[0]);
        return query.apply(this, args);
      };
    });
    prototype._pulseQueryQueue = function () {
      // A pool sends its first query before `readyForQuery` is set, which only a pipeline doesn't wait for.
      const mayHold = this.readyForQuery !== false && hasSocket(this);
      if (!mayHold || !gate().holds(this, pg())) pulse.call(this);
    };
    prototype._connect = function (...args) {
      if (this.processID === null) seen.addClient(this);
      connect.apply(this, args);
    };
    prototype.end = function (...args) {
      if (this.processID !== null) gate().end(this);
      return end.apply(this, args);
    };
    // The cache may connect before a pool does, and must then know the pool's TLS settings.
    Object.defineProperty(Object(Pool ?? Object(pg()).Pool).prototype ?? {}, "options", {
      configurable: true,
      set(value) {
        Object.defineProperty(this, "options", {
          value,
          writable: true,
          enumerable: true,
          configurable: true,
        });
        seen.addPool(this, Client as new () => object);
      },
    });
  }
}

/** False for `pg-native`, and for the client on which `attach` tries out `pg`. */
function hasSocket(client: Partial<PgClient>): boolean {
  return client.connection?.stream.writable === true;
}
