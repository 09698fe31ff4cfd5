/** The tests decide when the timers of one worker run. Sessions last an hour, plus the default slack of 36 s. */
import { describe, expect, test } from "vitest";
import {
  addToCart,
  cacheWithClock,
  call,
  type Handler,
  libraries,
  logIn,
  sessionEntriesOf,
  startSite,
  userOf,
} from "../../../tests/adapters/session-site.ts";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import { mayChange } from "../../engine/operations/execute.ts";
import type { Result } from "../../engine/results/result.ts";
import { Cache } from "../../library/cache.ts";
import { Codec } from "../../library/encoding/codec.ts";
import { DirectNode } from "../../library/node/direct-node.ts";
import { Host } from "../../library/requests/host.ts";
import type { Done } from "../../node/protocol/answers.ts";
import { RingcacheSessionStore, type SessionStoreOptions } from "../session.ts";

const minute = 60_000;

class Worker extends DirectNode {
  writeCount = 0;
  isFailing = false;

  override execute<R extends Result>(request: Request<R>, done: Done<R>): void;
  override execute(request: Request, done: Done): void {
    if (mayChange(request)) this.writeCount++;
    if (this.isFailing) done(new RingcacheError("DISK_FULL", "refused"), null, "");
    else super.execute(request, done);
  }
}

const settings = libraries.flatMap((library) => [
  { library, options: { rolling: true, cookie: { maxAge: 60 * minute } } },
  { library, options: { rolling: true, resave: true, cookie: { sameSite: "lax" } } },
  { library, options: { rolling: false, cookie: { sameSite: "lax" } } },
]);

describe.each(settings)("with $library and $options", ({ library, options }) => {
  /** Logs in at minute 0 at the `other` worker, and visits this one at `minutes`. */
  async function returned(minutes: number, given: SessionStoreOptions = {}) {
    const { cache: owner, advance } = await cacheWithClock();
    const startMs = Date.now();
    const timers = new ManualRuntime();
    const runtime = { ...systemRuntime, after: timers.after.bind(timers) };
    const worker = new Worker({ node: owner.node, runtime, release: async () => {} });
    const cache = new Cache(new Host(worker), { codec: new Codec({}) });
    const start = (on: Cache) =>
      startSite(library, new RingcacheSessionStore(on, { ttl: "1h", ...given }), options);
    const [site, otherSite] = [await start(cache), await start(owner)];
    const { cookie } = await otherSite(logIn);
    const entries = sessionEntriesOf(owner);
    const key = (await entries.keys().next()).value!;
    const visit = async () => (await site(userOf, cookie)).result;
    advance(minutes * minute);
    expect(await visit()).toBe("alice");
    const endMinute = async () => {
      const entry = await entries.entry(key);
      return entry && (entry.expiresAt! - startMs) / minute;
    };
    const other = async (handler: Handler) => (await otherSite(handler, cookie)).result;
    return { owner: entries, key, worker, timers, advance, visit, other, endMinute };
  }

  test("requests write nothing, and one renewal follows a second later", async () => {
    const { worker, timers, advance, visit, endMinute } = await returned(10);
    await visit();
    expect([worker.writeCount, await endMinute()]).toEqual([0, 60.6]);
    advance(1_000);
    await timers.advance(1_000);
    expect([worker.writeCount, await endMinute()]).toEqual([1, 70.6]);
    advance(60 * minute);
    expect(await visit()).toBe("alice");
  });

  test.each([
    ["half of the lifetime has passed", 31, {}, 91.6],
    ["slack is 0", 10, { slack: 0 }, 70],
  ])("a request waits for its renewal if %s", async (_, minutes, given, end) => {
    expect(await (await returned(minutes, given)).endMinute()).toBe(end);
  });

  test("a renewal doesn't revive a session", async () => {
    const { timers, other, endMinute } = await returned(10);
    await other(({ session }) => call(session, "destroy"));
    await timers.advance(5_000);
    expect(await endMinute()).toBeUndefined();
  });

  test.each([15, 55])(
    "a renewal keeps the data and the maxAge of %i minutes that were saved meanwhile",
    async (minutes) => {
      const { timers, other, endMinute } = await returned(10);
      await other((request) => [
        addToCart(request),
        Reflect.set(request.session.cookie, "maxAge", minutes * minute),
      ]);
      await timers.advance(5_000);
      expect(await endMinute()).toBeCloseTo(10 + minutes * 1.01, 5);
      expect(await other(({ session }) => session.cart)).toBe("book");
    },
  );

  test("a renewal keeps an expiry that was shortened through the cache", async () => {
    const { owner, key, timers, endMinute } = await returned(10);
    await owner.touch(key, "1m");
    await timers.advance(5_000);
    expect(await endMinute()).toBe(11);
  });

  test("a renewal outlasts failures, and a write that keeps the expiry", async () => {
    const { owner, key, worker, timers, endMinute } = await returned(10);
    worker.isFailing = true;
    await timers.advance(5_000);
    await owner.update(key, (data) => ({ ...(data as object), cart: "pen" }));
    worker.isFailing = false;
    await timers.advance(2_000);
    expect([await endMinute(), await owner.get(key)]).toMatchObject([70.6, { cart: "pen" }]);
  });
});
