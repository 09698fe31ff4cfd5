/** The table of session lifetimes in docs/reference/adapters.md. The store's `ttl` is 30 minutes, and its `slack` 0 unless a test sets it. */
import { describe, expect, test } from "vitest";
import {
  addToCart,
  cacheWithClock,
  call,
  type Handler,
  type Library,
  libraries,
  logIn,
  type SiteOptions,
  sessionEntriesOf,
  startSite,
  userOf,
} from "../../../tests/adapters/session-site.ts";
import { RingcacheSessionStore } from "../session.ts";

const minute = 60_000;
const inMinutes = (minutes: number) => new Date(Date.now() + minutes * minute);
const cookies = {
  none: () => ({}),
  maxAge: () => ({ maxAge: 60 * minute }),
  expires: () => ({ expires: inMinutes(60) }),
};

/** Logs in at minute 0. */
async function loggedIn(
  library: Library,
  kind: keyof typeof cookies,
  { slack = 0, ...options }: SiteOptions & { slack?: number | "default" },
  clocked = cacheWithClock(),
) {
  const { cache, advance } = await clocked;
  const startMs = Date.now();
  const store = new RingcacheSessionStore(cache, { ttl: "30m", ...(slack !== "default" && { slack }) });
  const site = await startSite(library, store, { ...options, cookie: cookies[kind]() });
  const { cookie } = await site(logIn);
  const key = (await sessionEntriesOf(cache).keys().next()).value!;
  const at = (minutes: number) => advance(startMs + minutes * minute - Date.now());
  const visit = async (minutes: number, handler: Handler) => {
    at(minutes);
    return (await site(handler, cookie)).result;
  };
  const endMinute = async () => {
    const entry = await sessionEntriesOf(cache).entry(key);
    return entry && (entry.expiresAt! - startMs) / minute;
  };
  return { at, visit, endMinute, store, id: key };
}

const withData =
  (change: Handler): Handler =>
  (request) => [change(request), addToCart(request)];
const maxAge =
  (minutes: number): Handler =>
  ({ session }) =>
    (session.cookie.maxAge = minutes * minute);
const expires =
  (minutes: number): Handler =>
  ({ session }) =>
    (session.cookie.expires = inMinutes(minutes));
const actions = {
  read: userOf,
  write: addToCart,
  "longer maxAge": withData(maxAge(600)),
  "shorter maxAge": withData(maxAge(15)),
  "longer maxAge alone": maxAge(600),
  "later expires": withData(expires(600)),
  "past expires": withData(expires(-1)),
  "expires in 1970": withData(({ session }) => (session.cookie.expires = new Date(0))),
  "zero maxAge": withData(maxAge(0)),
};

type End = number | undefined;
/** The action runs at minute 10, and a read at minute 20. The columns give the minute at which the session then ends. */
const rows: [keyof typeof cookies, keyof typeof actions, express: End, fastifyRolling: End, fastify: End][] =
  [
    ["none", "read", 50, 50, 50],
    ["none", "write", 50, 50, 50],
    ["none", "longer maxAge", 620, 620, 610],
    ["none", "longer maxAge alone", 620, 620, 50],
    ["none", "later expires", 620, 610, 610],
    ["none", "expires in 1970", undefined, undefined, undefined],
    ["maxAge", "read", 80, 80, 60],
    ["maxAge", "write", 80, 80, 70],
    ["maxAge", "longer maxAge", 620, 620, 610],
    ["maxAge", "shorter maxAge", 35, 35, 25],
    ["maxAge", "longer maxAge alone", 620, 620, 60],
    ["maxAge", "past expires", undefined, undefined, undefined],
    ["maxAge", "zero maxAge", undefined, undefined, undefined],
    ["expires", "read", 80, 60, 60],
    ["expires", "write", 80, 60, 60],
    ["expires", "later expires", 620, 610, 610],
  ];

const columns: [Library, SiteOptions, column: number][] = [
  ["express-session", { rolling: false, resave: false }, 0],
  ["express-session", { rolling: true, resave: false }, 0],
  ["express-session", { rolling: false, resave: true }, 0],
  ["express-session", { rolling: true, resave: true }, 0],
  ["fastify-session-11.1", { rolling: true }, 1],
  ["fastify-session-11.1", { rolling: false }, 2],
  ["@fastify/session", { rolling: true }, 1],
  ["@fastify/session", { rolling: false }, 2],
];

test.each(columns)("sessions end as documented, with %s and %j", async (library, options, column) => {
  const clocked = cacheWithClock();
  for (const [kind, action, ...ends] of rows) {
    const row = `cookie: ${kind}, request: ${action}`;
    const { visit, endMinute } = await loggedIn(library, kind, options, clocked);
    expect(await endMinute(), row).toBe(kind === "none" ? 30 : 60);
    await visit(10, actions[action]);
    expect(await visit(20, userOf), row).toBe(ends[column] && "alice");
    expect(await endMinute(), row).toBe(ends[column]);
    expect(await visit(ends[column] ?? 20, userOf), row).toBeUndefined();
  }
});

test.each(columns)(
  "the default slack delays an end by at most a minute, with %s and %j",
  async (library, options, column) => {
    const clocked = cacheWithClock();
    for (const [kind, action, ...ends] of rows) {
      const row = `cookie: ${kind}, request: ${action}`;
      const { visit, endMinute } = await loggedIn(library, kind, { ...options, slack: "default" }, clocked);
      await visit(10, actions[action]);
      await visit(20, userOf);
      const end = ends[column] ?? 0;
      const isFixed = library !== "express-session" && `${kind} ${action}`.includes("expires");
      expect((await endMinute()) ?? 0, row).toBeGreaterThanOrEqual(end);
      expect((await endMinute()) ?? 0, row).toBeLessThanOrEqual(isFixed ? end : end + Math.min(end / 100, 1));
      expect(await visit(Math.max(end + 1, 20), userOf), row).toBeUndefined();
    }
  },
);

test("loading and saving a session outside a request never extends it", async () => {
  const { at, endMinute, store, id } = await loggedIn("express-session", "maxAge", { slack: 300 });
  for (let minutes = 0; minutes < 65; minutes++) {
    at(minutes);
    const session = await call<object>(store, "load", id);
    for (const cart of ["book", minutes]) await call(store, "set", id, Object.assign(session, { cart }));
    expect(await endMinute()).toBe(65);
  }
});

describe.each(libraries)("with %s", (library) => {
  test.each([
    ["none", 30],
    ["maxAge", 60],
  ] as const)(
    "a request within the slack renews nothing, and its session lasts a whole lifetime (cookie: %s)",
    async (kind, minutes) => {
      const { visit, endMinute } = await loggedIn(library, kind, { rolling: true, slack: 300 });
      await visit(4, userOf);
      expect(await endMinute()).toBe(minutes + 5);
      expect(await visit(4 + minutes, userOf)).toBe("alice");
      expect(await endMinute()).toBe(4 + 2 * minutes + 5);
    },
  );

  test("the slack stays out of the cookie", async () => {
    const { visit } = await loggedIn(library, "maxAge", { rolling: true, slack: 300 });
    for (const minutes of [10, 20, 30]) {
      await visit(minutes, addToCart);
      expect(await visit(minutes, ({ session }) => session.cookie.maxAge)).toBe(60 * minute);
    }
  });

  test("a session that expires during a request stays expired", async () => {
    const { at, visit, endMinute } = await loggedIn(library, "maxAge", { rolling: true });
    await visit(
      59,
      withData(() => at(61)),
    );
    expect(await endMinute()).toBeUndefined();
  });

  test.each([55, 100])(
    "a connection that saves at minute %i doesn't shorten a session that others have extended",
    async (minutes) => {
      const { at, visit, endMinute } = await loggedIn(library, "maxAge", { rolling: true });
      let kept = {};
      await visit(1, ({ session }) => (kept = session));
      await visit(50, userOf);
      at(minutes);
      await call(Object.assign(kept, { user: "bob" }), "save");
      expect(await endMinute()).toBe(110);
      expect(await visit(109, userOf)).toBe("bob");
    },
  );
});

test("the touch of a slow request keeps the maxAge that another request has set", async () => {
  const { visit, endMinute } = await loggedIn("express-session", "maxAge", {});
  await visit(5, () => visit(10, actions["longer maxAge"]));
  expect(await endMinute()).toBe(610);
});

test("a touch that changes maxAge keeps the data that another request has saved", async () => {
  const { visit } = await loggedIn("express-session", "maxAge", {});
  await visit(5, (request) => visit(10, addToCart).then(() => maxAge(600)(request)));
  expect(await visit(500, ({ session }) => session.cart)).toBe("book");
});

test.each([55, 100])(
  "a stream that ends at minute %i doesn't shorten a session that others have extended",
  async (minutes) => {
    const { at, visit, endMinute } = await loggedIn("express-session", "maxAge", { rolling: true });
    await visit(1, async (request) => {
      // express-session computes the expiry once, when it sends the headers.
      Reflect.get(request, "res").flushHeaders();
      await visit(50, userOf);
      at(minutes);
    });
    expect(await endMinute()).toBe(110);
  },
);
