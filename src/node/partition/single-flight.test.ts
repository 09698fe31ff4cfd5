/**
 * Tests that one load serves all callers, and that a load superseded by a write reaches only the callers that
 * were already waiting.
 */
import { beforeEach, expect, test } from "vitest";
import { testStores } from "../../../tests/support/node/stores.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { RingcacheError } from "../../base/errors.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import {
  atomicBatchOf,
  Code,
  ofKey,
  operation,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { type Found, foundOf, putOf, storedOf } from "../../engine/operations/types/entries.ts";
import { Status, type Token } from "../../engine/operations/types/load-completion.ts";
import {
  abandonOf,
  type Loaded,
  type LoadRequest,
  loadedOf,
  loadOf,
  waitUntilRemoved,
} from "../../engine/operations/types/loads.ts";
import { detached, type Failure, type Result } from "../../engine/results/result.ts";
import type { LoadTuple } from "../../engine/results/tuples.ts";
import { Invalidation } from "../../storage/invalidations.ts";
import { DedupRecords } from "./deduplication.ts";
import { OwnedPartition } from "./owned-partition.ts";

const bytes = (text: string): Buffer => Buffer.from(text);
const key = bytes("k");
let owned: OwnedPartition;
let clockMs = 0;
let calls = 0;

beforeEach(() => {
  owned = partitionOf(3);
  calls = 0;
  clockMs = 1_000;
  owned.expire(clockMs);
});

function partitionOf(ownershipEpoch: number): OwnedPartition {
  const data = { store: testStores().create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
  return new OwnedPartition(testHost("a"), 0, ownershipEpoch, data);
}

function ask<R extends Result>(
  request: Request<R | Failure>,
  reported: (result: R) => void,
  at = owned,
): void {
  const failed = (error: Error): void => {
    throw error;
  };
  const answer = {
    waits: () => clockMs + 60_000,
    done: (_: number, result: Result) => reported(detached(result) as R),
    failed: (_: number, error: Error) => failed(error),
  };
  at.submit(request, answer, 0, clockMs);
}

function now<R extends Result>(request: Request<R | Failure>, at = owned): R {
  let answer: { result: R } | undefined;
  ask(request, (result) => (answer = { result }), at);
  expect(answer, "expected an immediate result").toBeDefined();
  return answer!.result;
}

/** Loads the key as a new caller. `reported` is set when the reply arrives. */
function load(given: Partial<LoadRequest> = {}): { told: Loaded | undefined } {
  const caller: { told: Loaded | undefined } = { told: undefined };
  const own = { holder: "h", call: ++calls, lifeMs: 5_000, waitMs: 2_000, eager: 0, waitsForLoad: false };
  ask(loadOf(key, { ...own, ...given }), (result) => (caller.told = loadedOf(result)));
  return caller;
}

function grant(given?: Partial<LoadRequest>): Token {
  const { told: reported } = load(given);
  expect(reported?.status).toBe(Status.granted);
  return reported!.token;
}

const bring = (token: Token, value = "made", tags: string[] = []): boolean =>
  storedOf(now(putOf(key, bytes(value), { token, tags: tags.map(bytes) }))).stored;
const text = (found: Found | undefined): string | undefined => found?.value.toString();
const present = (): string | undefined => text(foundOf(now(ofKey(Code.find, key))));

test("one caller loads the value, and all others wait for it", () => {
  const token = grant();
  const others = [load(), load(), load()];
  expect(others.map(({ told: reported }) => reported)).toEqual([undefined, undefined, undefined]);
  expect(bring(token)).toBe(true);
  for (const { told: reported } of others)
    expect([reported?.status, text(reported?.found)]).toEqual([Status.made, "made"]);
  expect([load().told?.status, present()]).toEqual([Status.hit, "made"]);
});

test("a retried call gets the same load token, but another holder doesn't", () => {
  const token = grant({ call: 77 });
  expect(grant({ call: 77 })).toEqual(token);
  expect(load({ call: 77, holder: "other" }).told).toBeUndefined();
});

test("a load superseded by a write isn't stored, and reaches only the callers that were already waiting", () => {
  const overtake: (() => void)[] = [
    () => now(setOf(key, bytes("newer"))),
    () => now(ofKey(Code.delete, key)),
    () => now(ofKey(Code.outdate, key)),
    () => now(operation(Code.append, [key], { value: bytes("newer") })),
    () =>
      now(atomicBatchOf([operation(Code.invalidate, [], { flags: Invalidation.clear, name: bytes("") })])),
  ];
  for (const write of overtake) {
    owned = partitionOf(3);
    // This entry remains as a stale value when it is outdated.
    now(putOf(key, bytes("old"), { expiry: 1, staleMs: 1e12 }));
    const token = grant();
    const before = load({ waitsForLoad: true });
    write();
    const isThere = present() === "newer" || present() === "oldnewer";
    const after = load({ waitsForLoad: true });
    expect(after.told?.status).toBe(isThere ? Status.hit : Status.granted);
    const { told: reported } = after;
    expect(bring(token, "from before")).toBe(false);
    expect(text(before.told?.found)).toBe("from before");
    expect(present()).not.toBe("from before");
    if (!isThere) expect(bring(reported!.token, "new")).toBe(true);
  }
});

test("a loaded value isn't stored if one of its tags was invalidated during the load", () => {
  const invalidate = (tag: string): Result =>
    now(atomicBatchOf([operation(Code.invalidate, [], { flags: Invalidation.deleteTag, name: bytes(tag) })]));
  const token = grant();
  invalidate("red");
  expect(bring(token, "v", ["blue", "red"])).toBe(false);
  const second = grant();
  expect(bring(second, "v", ["red"])).toBe(true);
  invalidate("red");
  const third = grant();
  invalidate("blue");
  expect([bring(third, "v", ["red"]), present()]).toEqual([true, "v"]);
});

test("a load token that is from another owner or already used stores nothing", () => {
  const token = grant();
  const next = partitionOf(4);
  const own = { holder: "h", call: 1, lifeMs: 5_000, waitMs: 0, eager: 0, waitsForLoad: false };
  expect(loadedOf(now(loadOf(key, own), next)).token.id).toBe(token.id);
  expect(storedOf(now(putOf(key, bytes("v"), { token }), next)).stored).toBe(false);
  expect([bring(token), bring(token)]).toEqual([true, false]);
});

test("a waiter retries when the loader leaves or times out, or the partition closes", () => {
  for (const end of [
    () => owned.reviewLoads((holder) => holder !== "dead"),
    () => owned.expire(clockMs + 5_001),
    () => owned.close(Object.assign(new Error("over"), { code: "CLOSED" }) as never),
  ]) {
    owned = partitionOf(3);
    owned.expire(clockMs);
    grant({ holder: "dead" });
    const waiter = load({ waitMs: 50_000 });
    end();
    expect(waiter.told?.status).toBe(Status.again);
  }
});

test("a waiter that times out must retry, while the others still get the value", () => {
  const token = grant();
  const [short, long] = [load({ waitMs: 100 }), load({ waitMs: 1_000 })];
  owned.expire(clockMs + 500);
  expect([short.told?.status, long.told]).toEqual([Status.again, undefined]);
  bring(token);
  expect(long.told?.status).toBe(Status.made);
});

test("a stale value is served to all callers but the loader, and to all of them after the load fails", () => {
  now(putOf(key, bytes("old"), { expiry: -10, staleMs: 60_000 }));
  clockMs += 10;
  const token = grant();
  const other = load().told;
  expect([other?.status, text(other?.found), other?.found?.isStale]).toEqual([Status.others, "old", true]);
  const patient = load({ waitsForLoad: true });
  now(abandonOf(key, token, { outcome: "failed", message: "no database", backoffMs: 3_000 }));
  expect([patient.told?.status, patient.told?.message, text(patient.told?.found)]).toEqual([
    Status.failed,
    "no database",
    "old",
  ]);
  expect(load().told?.status).toBe(Status.others);
  owned.expire(clockMs + 3_001);
  grant();
});

test("one caller refreshes a value before it expires", () => {
  now(putOf(key, bytes("v"), { expiry: -1_000, isDated: true }));
  clockMs += 700;
  expect(load({ eager: 800 }).told?.status).toBe(Status.hit);
  clockMs += 100;
  expect(load({ eager: 800 }).told).toMatchObject({ status: Status.granted, found: { isStale: false } });
  expect(load({ eager: 800 }).told?.status).toBe(Status.others);
  expect(load().told?.status).toBe(Status.hit);
});

test.each<[string, () => unknown]>([
  ["the entry is deleted", () => now(ofKey(Code.delete, key))],
  ["the entry is expired explicitly", () => now(ofKey(Code.outdate, key))],
  ["the entry's TTL elapses", () => owned.expire(clockMs + 501)],
  ["the partition moves to another node", () => owned.close(new RingcacheError("CLOSED", "moved"))],
])("a caller that waits on an existing entry is woken when %s, and not before", (_what, happen) => {
  now(putOf(key, bytes("held"), { expiry: fromNow(500) }));
  let reported: Result | undefined;
  ask(waitUntilRemoved(key, 60_000), (result) => (reported = result));
  now(setOf(bytes("other"), bytes("v")));
  owned.expire(clockMs);
  expect(reported).toBeUndefined();
  happen();
  expect(loadedOf(reported as LoadTuple).status).toBe(Status.again);
  expect(owned.waiting).toBe(0);
});
