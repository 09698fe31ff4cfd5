/**
 * `ringcache/postgres/register`: caches an application's queries without any code. Every process of a machine may preload it,
 * so it loads the rest of the package only when that is needed.
 */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { QueryCache } from "../adapters/postgres.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { systemRuntime } from "../base/runtime.ts";
import { onFirstServer } from "../library/lifecycle/first-server.ts";
import type { SharedCache } from "../library/shared-cache.ts";
import { PgCopies } from "./pg-copies.ts";
import { SeenClients } from "./seen-clients.ts";
import type { openSetup, Setup } from "./setup.ts";
import { warn } from "./warn.ts";

/** This module ships only as CommonJS, whose `require` is lazy and synchronous, and which bundlers follow. */
declare const require: (path: "./setup.cjs") => { openSetup: typeof openSetup };

interface Registration {
  readonly cache: SharedCache;
  readonly queries: QueryCache;
}

const registrationName = Symbol.for("ringcache.postgres-register");
const requestChannel = "http.server.request.start";
const unusedAfterMs = 30_000;
const unusedHint =
  "this server hasn't used pg for its database so far. For another driver, such as Postgres.js, use queries.getOrSet, and for a bundled pg, queries.attach";

function register(): Registration {
  let setup: Setup | undefined;
  let isServer = false;
  const load = (): Setup => {
    if (setup !== undefined) return setup;
    setup = inNeutralContext(() => require("./setup.cjs").openSetup(copies, seen));
    if (isServer) setup.serve();
    return setup;
  };
  const seen = new SeenClients();
  const copies = new PgCopies(load, seen);
  const serve = (): void => {
    isServer = true;
    copies.addLoaded();
    setup?.serve();
  };
  onFirstServer(serve);
  const onFirstRequest = (): void => {
    unsubscribe(requestChannel, onFirstRequest);
    // Next.js listens before it loads the application.
    serve();
    systemRuntime.after(unusedAfterMs, () => {
      copies.addLoaded();
      if (!(setup?.isInUse ?? copies.isAnyLoaded)) warn(unusedHint);
    });
  };
  subscribe(requestChannel, onFirstRequest);
  const use = (): Setup => {
    load().use();
    return load();
  };
  // `attach` only names a copy of `pg`.
  const queries = lazy((name) => (name === "attach" ? load() : use()).queries);
  return { cache: lazy(() => use().cache), queries };
}

/** Stands for an object that is created when one of its members is first read. */
function lazy<T extends object>(load: (name?: string | symbol) => T): T {
  const get = (_: T, name: string | symbol): unknown => {
    const value = Reflect.get(load(name), name);
    return typeof value === "function" && name !== "constructor" ? value.bind(load(name)) : value;
  };
  return new Proxy({} as T, {
    get,
    has: (_, name) => name in load(),
    set: (_, name, value) => Reflect.set(load(), name, value),
    getPrototypeOf: () => Reflect.getPrototypeOf(load()),
  });
}

// A hot reload or a bundle evaluates this module again.
const holder = globalThis as { [registrationName]?: Registration };
holder[registrationName] ??= register();

/** The process's cache, configured by the `RINGCACHE_` variables at its first use. */
export const cache: SharedCache = holder[registrationName].cache;
/** The query cache of `RINGCACHE_DATABASE_URL` or `DATABASE_URL`, with `tables: "auto"`. */
export const queries: QueryCache = holder[registrationName].queries;
