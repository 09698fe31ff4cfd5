/** A server with the real express-session or `@fastify/session`, whose requests run handlers that the test supplies. */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";
import fastifyCookie from "@fastify/cookie";
import express from "express";
import type expressSession from "express-session";
import fastify, { type FastifyPluginCallback } from "fastify";
import { expect, onTestFinished, vi } from "vitest";
import type { RingcacheSessionStore } from "../../src/adapters/session.ts";
import { Cache } from "../../src/library/cache.ts";
import { Codec } from "../../src/library/encoding/codec.ts";
import { adapterOptions } from "../../src/library/namespaces.ts";
import { queryBackendMethod } from "../../src/library/query-backend.ts";
import { Host } from "../../src/library/requests/host.ts";
import { createTestCache, type TestCache } from "../../src/testing.ts";
import { requireUpstream } from "../support/upstream.ts";

export const libraries = ["express-session", "fastify-session-11.1", "@fastify/session"] as const;
/** Package names. `@fastify/session` 11.0 has a broken `reload`, and its `regenerate` keeps the old session. */
export type Library = (typeof libraries)[number] | "fastify-session-11.0";

export interface SessionRequest {
  readonly session: {
    user?: string;
    cart?: string;
    readonly cookie: { maxAge: number | null; expires: Date | null };
  };
}
export type Handler = (request: SessionRequest) => unknown;
export type SiteOptions = { readonly cookie?: object } & Record<string, unknown>;

export interface Visit {
  /** The cookie to send next. */
  readonly cookie: string;
  readonly result: unknown;
}
/** Rejects if the handler or the store fails. */
export type Site = (handler: Handler, cookie?: string) => Promise<Visit>;

/** Calls a callback-style method of a session or store. */
export function call<T = unknown>(target: object, method: string, ...args: unknown[]): Promise<T> {
  return promisify(Reflect.get(target, method)).apply(target, args);
}

/** Saves a session that has ended. Only `@fastify/session` 11.2 has the store report that. */
export async function saveEnded(session: object): Promise<void> {
  const saved = call(session, "save");
  if ("isPersisted" in session) await expect(saved).rejects.toMatchObject({ code: "ENOENT" });
  else await saved;
}

export const logIn: Handler = ({ session }) => (session.user = "alice");
export const userOf: Handler = ({ session }) => session.user;
export const addToCart: Handler = ({ session }) => (session.cart = `${session.cart ?? ""}book`);

/** Runs until the test ends. */
export async function startSite(
  library: Library,
  store: RingcacheSessionStore,
  given: SiteOptions = {},
): Promise<Site> {
  const cookie = { secure: false, ...given.cookie };
  const options = {
    store,
    secret: "s".repeat(32),
    resave: false,
    saveUninitialized: false,
    ...given,
    cookie,
  };
  const handlers: Handler[] = [];
  const errors: unknown[] = [];
  const handle = async (request: { url: string }) => ({
    result: await handlers[Number(request.url.slice(1))]!(request as never),
  });
  const serve = library === "express-session" ? servers.express : servers.fastify;
  const send = await serve(requireUpstream(library), options, handle, (error) => errors.push(error));
  return async (handler, cookie = "") => {
    const [body, setCookie] = await send(`/${handlers.push(handler) - 1}`, cookie);
    if (errors.length > 0) throw errors.splice(0)[0];
    return { result: JSON.parse(body).result, cookie: setCookie?.split(";")[0] ?? cookie };
  };
}

type Serve = (
  plugin: typeof expressSession & FastifyPluginCallback,
  options: { secret: string },
  handle: (request: { url: string }) => Promise<object>,
  onError: (error: unknown) => void,
) => Promise<(url: string, cookie: string) => Promise<[body: string, setCookie: string | undefined]>>;

const servers: Record<"express" | "fastify", Serve> = {
  async express(plugin, options, handle, onError) {
    const app = express().use(plugin(options));
    app.use(async (request, response) => void response.end(JSON.stringify(await handle(request))));
    app.use((error: unknown, _request: unknown, response: express.Response, _next: unknown) => {
      onError(error);
      response.end();
    });
    const server = app.listen(0, "127.0.0.1");
    onTestFinished(() => server.close().closeAllConnections());
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    return async (url, cookie) => {
      const response = await fetch(`http://127.0.0.1:${port}${url}`, { headers: { cookie } });
      return [await response.text(), response.headers.getSetCookie()[0]];
    };
  },
  async fastify(plugin, options, handle, onError) {
    const app = fastify();
    await app.register(fastifyCookie).register(plugin as FastifyPluginCallback<object>, options);
    app.addHook("onError", async (_request, _reply, error) => onError(error)).get("/*", handle);
    onTestFinished(() => app.close());
    return async (url, cookie) => {
      const { body, headers } = await app.inject({ url, headers: { cookie } });
      return [body, [headers["set-cookie"]].flat().at(-1)];
    };
  },
};

/** Freezes `Date` until the test ends. `advance` moves it together with the cache's clock. */
export async function cacheWithClock(): Promise<{ cache: TestCache; advance(ms: number): void }> {
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  return {
    cache,
    advance(ms) {
      vi.advanceTimersByTime(ms);
      cache.advance(`${ms}ms`);
    },
  };
}

/** The entries of a session store, which the cache's own methods refuse. */
export function sessionEntriesOf(cache: Cache): Cache {
  return cache.namespace("session", adapterOptions({ holdsSessions: true }));
}

/** The same test cache as another process sees it, which has no session store yet. */
export function inOtherProcess(cache: Cache): Cache {
  const host = new Host(Object(cache)[queryBackendMethod](Infinity).host.handle);
  host.stopDeferring();
  return new Cache(host, { codec: new Codec({}) });
}
