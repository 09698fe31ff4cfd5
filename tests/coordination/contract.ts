/** The contract test suite that every implementation of {@link Coordination} must pass. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Bucket, Coordination, Presence } from "../../src/coordination/coordination.ts";
import { bytes, Recorder, text, until, written } from "../support/recorder.ts";

export interface CoordinationSetup {
  /** Another node's connection to the same store. */
  connect(): Promise<Coordination>;
  /** Destroys the bucket and its data behind the store's back. */
  destroyBucket(name: string): Promise<void>;
  end(): Promise<void>;
}

/** Optional capabilities, which the ring doesn't require. */
export interface Extras {
  readonly ttl: boolean;
  /** False if `seek` always answers "unknown". */
  readonly presence?: boolean;
}

export function coordinationContract(
  name: string,
  setUp: () => Promise<CoordinationSetup>,
  extras: Extras = { ttl: true },
): void {
  // Not skipped, which would suggest that something is missing.
  const itWithTtl = extras.ttl ? it : () => {};
  const itWithPresence = extras.presence === false ? () => {} : it;

  describe(`coordination contract: ${name}`, () => {
    let setup: CoordinationSetup;
    let one: Coordination;
    let two: Coordination;
    let bucket: Bucket;
    let other: Bucket;
    let serial = 0;

    beforeEach(async () => {
      setup = await setUp();
      one = await setup.connect();
      two = await setup.connect();
      serial += 1;
      bucket = await one.openBucket(`contract-${serial}`);
      other = await two.openBucket(`contract-${serial}`);
    });
    afterEach(async () => {
      await one.close();
      await two.close();
      await setup.end();
    });

    describe("compare-and-set", () => {
      it("creates a key only if it doesn't exist", async () => {
        const revision = written(await bucket.create("a", bytes("1")));
        expect(revision).toBeGreaterThan(0);
        expect(await other.create("a", bytes("2"))).toEqual({ written: false });
        const entry = await other.get("a");
        expect(entry).toMatchObject({ key: "a", revision });
        expect(text(entry?.value)).toBe("1");
      });

      it("updates exactly the named revision", async () => {
        const first = written(await bucket.create("a", bytes("1")));
        const second = written(await other.update("a", bytes("2"), first));
        expect(second).toBeGreaterThan(first);
        expect(await bucket.update("a", bytes("3"), first)).toEqual({ written: false });
        expect(await bucket.update("a", bytes("3"), second + 100)).toEqual({ written: false });
        expect(text((await bucket.get("a"))?.value)).toBe("2");
      });

      it("doesn't update a key that never existed", async () => {
        expect(await bucket.update("a", bytes("1"), 1)).toEqual({ written: false });
        expect(await bucket.get("a")).toBeUndefined();
      });

      it("removes exactly the named revision", async () => {
        const first = written(await bucket.create("a", bytes("1")));
        const second = written(await bucket.update("a", bytes("2"), first));
        expect(await other.remove("a", first)).toEqual({ written: false });
        expect(text((await bucket.get("a"))?.value)).toBe("2");
        expect(written(await other.remove("a", second))).toBeGreaterThan(second);
        expect(await bucket.get("a")).toBeUndefined();
        expect(await bucket.update("a", bytes("3"), second)).toEqual({ written: false });
        expect(await bucket.remove("b", second)).toEqual({ written: false });
      });

      it("forgets a removal, unless something was written since", async () => {
        const gone = written(await bucket.remove("a", written(await bucket.create("a", bytes("1")))));
        const again = written(await other.create("a", bytes("2")));
        await bucket.forget("a", gone);
        expect((await other.get("a"))?.revision).toBe(again);
        await bucket.forget("a", written(await bucket.remove("a", again)));
        expect(await other.get("a")).toBeUndefined();
        expect(await other.update("a", bytes("3"), again)).toEqual({ written: false });
        expect(written(await other.create("a", bytes("3")))).toBeGreaterThan(again);
      });

      it("recreates a removed key repeatedly", async () => {
        let last = 0;
        for (let round = 0; round < 3; round += 1) {
          const created = written(await bucket.create("a", bytes(String(round))));
          expect(created).toBeGreaterThan(last);
          expect(await other.create("a", bytes("x"))).toEqual({ written: false });
          last = written(await other.remove("a", created));
          expect(last).toBeGreaterThan(created);
        }
      });

      it("lets one of 20 concurrent updates win", async () => {
        const first = written(await bucket.create("a", bytes("0")));
        const results = await Promise.all(
          Array.from({ length: 20 }, (_, n) =>
            (n % 2 === 0 ? bucket : other).update("a", bytes(String(n)), first),
          ),
        );
        const winners = results.flatMap((result, n) => (result.written ? [n] : []));
        expect(winners).toHaveLength(1);
        expect(text((await bucket.get("a"))?.value)).toBe(String(winners[0]));
      });

      it.each(["new", "removed"])("lets one of 20 concurrent creates of a %s key win", async (state) => {
        if (state === "removed") await bucket.remove("a", written(await bucket.create("a", bytes("0"))));
        const results = await Promise.all(
          Array.from({ length: 20 }, (_, n) => (n % 2 === 0 ? bucket : other).create("a", bytes(String(n)))),
        );
        const winners = results.flatMap((result, n) => (result.written ? [n] : []));
        expect(winners).toHaveLength(1);
        expect(text((await other.get("a"))?.value)).toBe(String(winners[0]));
      });

      it("assigns increasing revisions across all keys of a bucket", async () => {
        const revisions = [];
        for (const key of ["a", "b", "c"]) revisions.push(written(await bucket.create(key, bytes(key))));
        revisions.push(written(await other.update("a", bytes("2"), revisions[0] ?? 0)));
        expect(revisions).toEqual([...new Set(revisions)].sort((a, b) => a - b));
      });

      it("rejects invalid revisions and keys that are invalid in NATS", async () => {
        await expect(bucket.update("a", bytes("1"), 0)).rejects.toMatchObject({ code: "INTERNAL" });
        await expect(bucket.remove("a", -1)).rejects.toMatchObject({ code: "INTERNAL" });
        for (const key of ["", "a b", "a*", ">", "ä"]) {
          await expect(bucket.create(key, bytes("1"))).rejects.toMatchObject({ code: "INTERNAL" });
        }
      });
    });

    describe("values and keys", () => {
      it("stores arbitrary bytes and empty values", async () => {
        const all = Uint8Array.from({ length: 256 }, (_, n) => n);
        const empty = written(await bucket.create("empty", new Uint8Array(0)));
        await bucket.create("all", all);
        expect(new Uint8Array((await other.get("all"))?.value ?? [])).toEqual(all);
        expect((await other.get("empty"))?.value).toHaveLength(0);
        expect(await other.create("empty", all)).toEqual({ written: false });
        const seen = await new Recorder(other).isCurrent();
        expect(seen.changes.find((change) => change.key === "empty")?.value).toHaveLength(0);
        written(await other.update("empty", all, empty));
      });

      it("copies the value, so the caller can reuse its buffer", async () => {
        const value = bytes("before");
        const writing = bucket.create("a", value);
        value.fill(0);
        written(await writing);
        expect(text((await bucket.get("a"))?.value)).toBe("before");
      });

      it("accepts letters, digits, hyphens, underscores and dots anywhere in a key", async () => {
        const keys = ["node-1", "node_1", "Node.1", ".a", "a.", "a..b", "-", "_", "0", "x".repeat(64)];
        for (const key of keys) written(await bucket.create(key, bytes(key)));
        for (const key of keys) expect(text((await other.get(key))?.value)).toBe(key);
        const seen = await new Recorder(other).isCurrent();
        expect(seen.changes.map((change) => change.key).sort()).toEqual([...keys].sort());
      });

      it("keeps buckets apart", async () => {
        const second = await one.openBucket(`contract-${serial}-b`);
        written(await bucket.create("a", bytes("1")));
        expect(await second.get("a")).toBeUndefined();
        written(await second.create("a", bytes("2")));
        expect(text((await bucket.get("a"))?.value)).toBe("1");
      });
    });

    describe("opening a bucket", () => {
      it("gives concurrent callers the same bucket", async () => {
        const name = `contract-${serial}-c`;
        const buckets = await Promise.all(
          Array.from({ length: 8 }, (_, n) => (n % 2 === 0 ? one : two).openBucket(name)),
        );
        const results = await Promise.all(buckets.map((each) => each.create("a", bytes("1"))));
        expect(results.filter((result) => result.written)).toHaveLength(1);
        expect(buckets[0]?.name).toBe(name);
      });

      it("rejects names that are invalid in NATS", async () => {
        for (const name of ["", "a.b", "a b", "*"]) {
          await expect(one.openBucket(name)).rejects.toMatchObject({ code: "INTERNAL" });
        }
      });

      itWithTtl("expires entries after the bucket's TTL, and lets them be created again", async () => {
        const short = await one.openBucket(`contract-${serial}-ttl`, { ttlMs: 300 });
        const first = written(await short.create("a", bytes("1")));
        expect(await short.create("a", bytes("2"))).toEqual({ written: false });
        await until(async () => (await short.get("a")) === undefined, "the entry expires");
        expect(await short.update("a", bytes("2"), first)).toEqual({ written: false });
        expect(await short.remove("a", first)).toEqual({ written: false });
        expect(written(await short.create("a", bytes("3")))).toBeGreaterThan(first);
        expect(text((await short.get("a"))?.value)).toBe("3");
      });

      itWithTtl("resets an entry's TTL on every write", async () => {
        const short = await one.openBucket(`contract-${serial}-ttl`, { ttlMs: 1_000 });
        let revision = written(await short.create("a", bytes("1")));
        written(await short.create("still", bytes("1")));
        while ((await short.get("still")) !== undefined) {
          await new Promise((resolve) => setTimeout(resolve, 50));
          revision = written(await short.update("a", bytes("2"), revision));
        }
        expect(await short.get("a")).toMatchObject({ revision });
      });
    });

    describe("watching", () => {
      it("delivers existing entries, then `current`, then every change in order", async () => {
        const a = written(await bucket.create("a", bytes("1")));
        const b = written(await bucket.create("b", bytes("1")));
        const seen = await new Recorder(other).isCurrent();
        expect([...seen.events].sort()).toEqual(["a=1", "b=1", "current"]);
        expect(seen.events.at(-1)).toBe("current");
        await bucket.update("a", bytes("2"), a);
        await seen.sees("a=2");
        const gone = written(await bucket.remove("b", b));
        await seen.sees("b=-");
        await bucket.create("b", bytes("3"));
        await seen.sees("b=3");
        expect(seen.events.slice(3)).toEqual(["a=2", "b=-", "b=3"]);
        expect(seen.changes.find((change) => change.value === undefined)?.revision).toBe(gone);
        expect(seen.currents).toBe(1);
      });

      it("reports `current` exactly once for an empty bucket", async () => {
        const seen = await new Recorder(other).isCurrent();
        expect(seen.events).toEqual(["current"]);
        await bucket.create("a", bytes("1"));
        await seen.sees("a=1");
        expect(seen.events).toEqual(["current", "a=1"]);
      });

      it("calls no handler before watch() returns", async () => {
        await bucket.create("a", bytes("1"));
        const seen = new Recorder(bucket);
        expect(seen.events).toEqual([]);
        await seen.isCurrent();
      });

      it("keeps the order of revisions under many writes, and ends with the last value", async () => {
        const seen = new Recorder(other);
        let revision = written(await bucket.create("a", bytes("0")));
        for (let n = 1; n <= 200; n += 1) {
          revision = written(await bucket.update("a", bytes(String(n)), revision));
        }
        await seen.sees("a=200");
        const revisions = seen.changes.map((change) => change.revision);
        expect(revisions).toEqual([...new Set(revisions)].sort((a, b) => a - b));
        expect(revisions.at(-1)).toBe(revision);
        expect(seen.currents).toBe(1);
      });

      it("serves several watches of one bucket alike", async () => {
        const all = await Promise.all([bucket, other, other].map((each) => new Recorder(each).isCurrent()));
        await bucket.create("a", bytes("1"));
        for (const seen of all) await seen.sees("a=1");
      });

      it("sends existing entries to a later watcher without repeating them to earlier ones", async () => {
        const first = await new Recorder(other).isCurrent();
        await bucket.create("a", bytes("1"));
        await first.sees("a=1");
        const later = await new Recorder(other).isCurrent();
        await bucket.create("b", bytes("1"));
        for (const seen of [first, later]) await seen.sees("b=1");
        expect(first.events).toEqual(["current", "a=1", "b=1"]);
        expect(later.events).toEqual(["a=1", "current", "b=1"]);
      });

      it("omits quiet keys, which can still be read and written", async () => {
        const seen = await new Recorder(other).isCurrent();
        expect((await bucket.create("quiet.a.b", bytes("1"))).written).toBe(true);
        expect((await bucket.create("quiet.a.b", bytes("2"))).written).toBe(false);
        const entry = (await other.get("quiet.a.b"))!;
        expect((await other.update("quiet.a.b", bytes("3"), entry.revision)).written).toBe(true);
        expect((await bucket.get("quiet.a.b"))?.value).toEqual(bytes("3"));
        await bucket.create("b", bytes("1"));
        const later = await new Recorder(bucket).isCurrent();
        await bucket.create("c", bytes("1"));
        for (const each of [seen, later]) await each.sees("c=1");
        expect(seen.events).toEqual(["current", "b=1", "c=1"]);
        expect(later.events).toEqual(["b=1", "current", "c=1"]);
      });

      itWithTtl("doesn't deliver expired entries to a new watch", async () => {
        const [mine, theirs] = await Promise.all(
          [one, two].map((each) => each.openBucket(`contract-${serial}-ttl`, { ttlMs: 200 })),
        );
        const first = await new Recorder(theirs!).isCurrent();
        await mine!.create("a", bytes("1"));
        await first.sees("a=1");
        await until(async () => (await mine!.get("a")) === undefined, "the entry expires");
        const later = await new Recorder(theirs!).isCurrent();
        // Some servers leave a delete marker for an expired entry.
        expect(later.events.filter((event) => event !== "a=-")).toEqual(["current"]);
      });

      it("delivers the changes missed during a pause on resume", async () => {
        const first = written(await bucket.create("a", bytes("1")));
        written(await bucket.create("b", bytes("1")));
        const seen = await new Recorder(other).isCurrent();
        seen.watch.pause();
        const observer = await new Recorder(bucket).isCurrent();
        const second = written(await bucket.update("a", bytes("2"), first));
        written(await bucket.remove("b", written(await bucket.update("b", bytes("2"), first + 1))));
        written(await bucket.update("a", bytes("3"), second));
        await observer.sees("a=3");
        expect(seen.events).toEqual(["a=1", "b=1", "current"]);
        seen.watch.resume();
        await seen.sees("a=3");
        await seen.sees("b=-");
        expect(seen.events).toHaveLength(5);
        await bucket.create("c", bytes("1"));
        await seen.sees("c=1");
      });

      it("is silent after stop, also when stopped from a handler", async () => {
        await bucket.create("a", bytes("1"));
        await bucket.create("b", bytes("1"));
        const heard: string[] = [];
        const watch = other.watch({
          change: (change) => {
            heard.push(change.key);
            watch.stop();
          },
          current: () => heard.push("current"),
          lost: () => heard.push("lost"),
          ended: () => heard.push("ended"),
        });
        const observer = new Recorder(other);
        await observer.isCurrent();
        await until(() => heard.length > 0, "the first change");
        await bucket.create("c", bytes("1"));
        await observer.sees("c=1");
        watch.stop();
        await two.close();
        expect(heard).toHaveLength(1);
      });
    });

    describe("losing all data", () => {
      it("notifies every watch, then delivers the contents of the new bucket", async () => {
        written(await bucket.create("a", bytes("1")));
        written(await bucket.create("b", bytes("1")));
        const seen = [bucket, other, other].map((each) => new Recorder(each));
        for (const each of seen) await each.isCurrent();
        const before = bucket.generation;
        expect(other.generation).toBe(before);
        await setup.destroyBucket(bucket.name);
        for (const each of seen) await each.sees("lost");
        expect(bucket.generation).not.toBe(before);
        expect(other.generation).toBe(bucket.generation);
        expect(await bucket.get("a")).toBeUndefined();
        written(await bucket.create("a", bytes("2")));
        for (const each of seen) {
          await each.sees("a=2");
          expect([...each.events].sort()).toEqual(["a=1", "a=2", "b=1", "current", "lost"]);
          expect(each.events.slice(-3)).toEqual(["current", "lost", "a=2"]);
          expect(each.ended).toEqual([]);
        }
        const late = await new Recorder(other).isCurrent();
        expect(late.events).toEqual(["a=2", "current"]);
      });

      it("is reported to paused watches by the next write at the latest", async () => {
        const revision = written(await bucket.create("a", bytes("1")));
        const seen = await new Recorder(bucket).isCurrent();
        seen.watch.pause();
        await setup.destroyBucket(bucket.name);
        await until(async () => {
          if (!seen.events.includes("lost")) await bucket.update("a", bytes("2"), revision).catch(() => {});
          return seen.events.includes("lost");
        }, "the data loss is reported");
        written(await bucket.create("a", bytes("3")));
        seen.watch.resume();
        await seen.sees("a=3");
        expect(seen.events).toEqual(["a=1", "current", "lost", "a=3"]);
      });

      it("is detected even if another node recreated the bucket and passed the last known revision", async () => {
        const first = written(await bucket.create("a", bytes("1")));
        const revision = written(await bucket.update("a", bytes("2"), first));
        const seen = await new Recorder(other).isCurrent();
        await setup.destroyBucket(bucket.name);
        const third = await setup.connect();
        const again = await third.openBucket(bucket.name);
        let last = written(await again.create("a", bytes("new")));
        while (last < revision + 3) last = written(await again.update("a", bytes("new"), last));
        await seen.sees("a=new");
        await until(() => seen.changes.at(-1)?.revision === last, "the last revision is delivered");
        expect(seen.events.filter((event) => event === "lost")).toHaveLength(1);
        expect(seen.events.indexOf("lost")).toBeLessThan(seen.events.indexOf("a=new"));
        expect(seen.changes.at(-1)?.revision).toBe(last);
        await third.close();
      });

      it("rejects writes based on the old bucket, even if the revision matches in the new one", async () => {
        let revision = written(await bucket.create("a", bytes("1")));
        revision = written(await bucket.update("a", bytes("2"), revision));
        let lost = 0;
        bucket.watch({
          change: () => {},
          lost: () => {
            lost += 1;
          },
        });
        await setup.destroyBucket(bucket.name);
        const again = await two.openBucket(bucket.name);
        // Bring the key to the same revision that it had before.
        let last = written(await again.create("a", bytes("new")));
        while (last < revision) last = written(await again.update("a", bytes("new"), last));
        while (lost === 0) {
          const results = await Promise.allSettled([
            bucket.update("a", bytes("old"), revision),
            bucket.remove("a", revision),
            bucket.create("b", bytes("old")),
          ]);
          // Once the loss has been reported, avoiding stale writes is the caller's responsibility.
          if (lost > 0) break;
          for (const result of results) expect(result).toMatchObject({ status: "rejected" });
          await new Promise((resolve) => setImmediate(resolve));
        }
        const seen = await new Recorder(again).isCurrent();
        expect(seen.events).toEqual(["a=new", "current"]);
      });

      it("keeps writes and watches working through repeated losses", async () => {
        const seen = await new Recorder(other).isCurrent();
        for (let round = 1; round <= 3; round += 1) {
          written(await bucket.create("a", bytes(String(round))));
          await seen.sees(`a=${round}`);
          const observer = new Recorder(bucket);
          await observer.isCurrent();
          await setup.destroyBucket(bucket.name);
          await until(
            () => seen.events.filter((event) => event === "lost").length === round,
            "the data loss is reported again",
          );
          await observer.sees("lost");
          observer.watch.stop();
        }
        expect(seen.events.at(-1)).toBe("lost");
        expect(seen.currents).toBe(1);
      });
    });

    describe("presence", () => {
      /** Polls, because a node that has just left takes a moment to be reported absent. */
      const seen = async (name: string, presence: Presence): Promise<void> => {
        while ((await two.seek(name, 1_000)) !== presence)
          await new Promise((resolve) => setImmediate(resolve));
      };

      itWithPresence("reports a name as present only while a client responds to it", async () => {
        const name = `somebody-${serial}`;
        expect(await two.seek(name, 5_000)).toBe("absent");
        const end = one.answerAs(name);
        await seen(name, "present");
        expect(await one.seek(name, 5_000)).toBe("present");
        expect(await two.seek(`${name}-else`, 5_000)).toBe("absent");
        end();
        await seen(name, "absent");
      });

      itWithPresence(
        "reports a closed client as absent, and a closed client can't check presence",
        async () => {
          const name = `closing-${serial}`;
          one.answerAs(name);
          await seen(name, "present");
          await one.close();
          await seen(name, "absent");
          expect(await one.seek(name, 1_000)).toBe("unknown");
          expect(() => one.answerAs(name)()).not.toThrow();
        },
      );

      it("reports one shared server as the vantage point, and a local address that reaches it", async () => {
        expect(two.endpoint).toEqual(one.endpoint);
        expect(one.endpoint.isOnly).toBe(true);
        expect(one.endpoint.server).not.toBe("");
        expect(await one.localHost()).not.toBe("");
      });
    });

    describe("closing", () => {
      it("ends every watch and reports the closed status once", async () => {
        const seen = await new Recorder(bucket).isCurrent();
        const statuses: string[] = [];
        one.onStatus((status) => statuses.push(status));
        expect(one.status).toBe("connected");
        await one.close();
        await one.close();
        expect(one.status).toBe("closed");
        expect(statuses).toEqual(["closed"]);
        expect(seen.ended).toHaveLength(1);
        expect(seen.ended[0]).toMatchObject({ code: "CLOSED" });
      });

      it("fails calls with CLOSED and leaves the other nodes alone", async () => {
        const revision = written(await bucket.create("a", bytes("1")));
        await one.close();
        const calls = [
          bucket.get("a"),
          bucket.create("b", bytes("1")),
          bucket.update("a", bytes("2"), revision),
          bucket.remove("a", revision),
          one.openBucket("contract-late"),
        ];
        for (const call of calls) await expect(call).rejects.toMatchObject({ code: "CLOSED" });
        const late = new Recorder(bucket);
        await until(() => late.ended.length > 0, "the watch of a closed store ends");
        expect(late.ended[0]).toMatchObject({ code: "CLOSED" });
        expect(text((await other.get("a"))?.value)).toBe("1");
      });

      it("leaves no call unanswered", async () => {
        const calls = Array.from({ length: 20 }, (_, n) => bucket.create(`k${n}`, bytes("1")));
        const settled = Promise.allSettled(calls);
        await one.close();
        for (const result of await settled) {
          if (result.status === "rejected") expect(result.reason).toMatchObject({ code: "CLOSED" });
        }
      });

      it("doesn't notify a status listener that was removed", async () => {
        const statuses: string[] = [];
        const stop = one.onStatus((status) => statuses.push(status));
        stop();
        await one.close();
        expect(statuses).toEqual([]);
      });
    });
  });
}
