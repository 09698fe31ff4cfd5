/** Intercepts each query when `pg` would send it. `pg` still owns the queue, so order, callbacks and timeouts hold. */
import type { Runtime } from "../../base/runtime.ts";
import { ownClients } from "../../coordination/postgres/client.ts";
import type { QueryResults } from "../../library/query-backend.ts";
import { type Driver, earlyDeadlines, heldClients, type PgClient, type PgQuery, queueOf } from "./driver.ts";

/** One query of the application, with the circumstances in which it was queued. */
export interface Call {
  readonly driver: Driver;
  readonly client: PgClient;
  readonly query: PgQuery;
  /** Identifies the call without keeping the query, and with it the result, in memory. */
  readonly id: number;
  /** The client had executed no query when this one was queued. */
  readonly isFirst: boolean;
  /** The `getOrSet` factories that enclose the call. */
  readonly loads: readonly object[];
  readonly queuedAtMs: number;
  /** What is left of the query's `query_timeout` at `queuedAtMs`, or Infinity. */
  readonly timeoutMs: number;
  send(): Submitted;
}

/** An error if `pg` refuses to send the query. */
export type Submitted = ReturnType<PgQuery["submit"]>;

/** Returns a function that removes the hooks. */
export function installHooks(
  driver: Driver,
  runtime: Runtime,
  loads: Pick<QueryResults, "enclosingLoads" | "bindToLoads">,
  { onSubmit, onNotification }: { onSubmit(call: Call): Submitted; onNotification(): void },
): () => void {
  /** The property that marks a query while it waits. A WeakSet would be several times slower. */
  const intercepted = Symbol("intercepted");
  const marksOf = (query: PgQuery) => query as unknown as Record<symbol, boolean>;
  /** The `query_timeout` option of the `query` call in progress, which `pg` doesn't store on the query. */
  let callTimeout: unknown;
  /** False for a query that was queued before the hooks were installed. */
  let isInCall = false;
  let callCount = 0;

  function timeoutMsOf(client: PgClient): number {
    const timeoutMs = Number(callTimeout || client.connectionParameters.query_timeout) || Infinity;
    if (isInCall) return timeoutMs;
    // Without a known deadline, the query may have waited for more than half of its timeout.
    const deadlineMs = earlyDeadlines.get(client);
    return deadlineMs === undefined ? timeoutMs / 4 : deadlineMs - runtime.monotonicMs();
  }

  function intercept(client: PgClient, query: PgQuery): void {
    const { submit } = query;
    const call: Call = {
      driver,
      client,
      query,
      id: ++callCount,
      isFirst: !client.hasExecuted,
      loads: loads.enclosingLoads(),
      queuedAtMs: runtime.monotonicMs(),
      timeoutMs: timeoutMsOf(client),
      send: () => submit.call(query, client.connection),
    };
    marksOf(query)[intercepted] = true;
    // V8 allocates a function literal that is assigned to a property in the old generation. From there it would keep the
    // query, its rows and its caller's request alive until the next full collection.
    const submitOnce = (): Submitted => {
      marksOf(query)[intercepted] = false;
      query.submit = submit;
      return onSubmit(call);
    };
    query.submit = submitOnce;
  }

  const removals = [
    wrap(driver.Client.prototype, "query", (client, args, method) => {
      callTimeout = (args[0] as { query_timeout?: unknown } | undefined)?.query_timeout;
      isInCall = true;
      try {
        return method.apply(client, args);
      } finally {
        callTimeout = undefined;
        isInCall = false;
      }
    }),
    wrap(driver.Client.prototype, "_pulseQueryQueue", (client, args, method) => {
      const queue = queueOf(client);
      if (queue.length > 0 && !ownClients.has(client))
        for (let i = queue.length - 1; i >= 0 && !marksOf(queue[i]!)[intercepted]; i--)
          intercept(client, queue[i]!);
      return method.apply(client, args);
    }),
    // `pg` destroys the connection of a running query, which may never be answered. It doesn't know of ours.
    wrap(driver.Client.prototype, "end", (client, args, method) => {
      const ended = method.apply(client, args);
      if (heldClients.has(client)) client.connection.stream.destroy();
      return ended;
    }),
    // A client that only listens may never submit another query.
    wrap(driver.Client.prototype, "emit", (client, args, method) => {
      if (args[0] === "notification" && !ownClients.has(client)) onNotification();
      return method.apply(client, args);
    }),
    // Without the binding, the callback would run in the async context of the code that released the client.
    wrap(driver.Pool.prototype, "connect", (pool, args, method) => {
      if (typeof args[0] === "function") args[0] = loads.bindToLoads(args[0] as () => void);
      return method.apply(pool, args);
    }),
  ];
  return () => {
    for (const remove of removals) remove();
  };
}

/** Returns a function that restores the method or, if another library has wrapped it since, makes the wrapper inert. */
function wrap<T extends object>(
  prototype: T,
  name: keyof T,
  around: (self: T, args: unknown[], method: (...args: unknown[]) => unknown) => unknown,
): () => void {
  const own = Object.getOwnPropertyDescriptor(prototype, name);
  let isActive = true;
  function wrapper(this: T, ...args: unknown[]): unknown {
    const method = own?.value ?? Object.getPrototypeOf(prototype)[name];
    return isActive ? around(this, args, method) : method.apply(this, args);
  }
  Object.defineProperty(prototype, name, { value: wrapper, writable: true, configurable: true });
  return () => {
    isActive = false;
    if (prototype[name] !== wrapper) return;
    if (own === undefined) delete prototype[name];
    else Object.defineProperty(prototype, name, own);
  };
}
