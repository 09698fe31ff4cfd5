import { expect, test } from "vitest";
import { backedPrefixOf } from "../../storage/databases.ts";
import { Type } from "../../storage/extension.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { Span } from "../../storage/span.ts";
import { Keyspace } from "../keyspace/keyspace.ts";
import { Code, ofKey, operation, type Request, setOf } from "../keyspace/operation.ts";
import { decodeResult, putResult, type Result, resultSizeBytes } from "../results/result.ts";
import { claimOf } from "./backed.ts";
import { execute } from "./execute.ts";
import { takeTurnOf } from "./turns.ts";
import { putOf } from "./types/entries.ts";
import { nearestExpiriesOf } from "./types/field-expiry.ts";
import { abandonOf, loadOf } from "./types/loads.ts";
import { countOf } from "./types/rate-limits.ts";

const b = (text: string): Buffer => Buffer.from(text);

function bytesOf(result: Result): Buffer {
  const bytes = Buffer.alloc(resultSizeBytes(result));
  putResult(bytes, 0, result);
  return bytes;
}

/** The result as a peer decodes it. */
function shown(result: Result): string {
  const plain = (one: Result): unknown =>
    one instanceof Span ? one.latin1 : Array.isArray(one) ? one.map(plain) : one;
  return JSON.stringify(plain(decodeResult(bytesOf(result))));
}

/** Neighbouring fields get different values, so that a swap shows. */
function partition() {
  const store = new PartitionStore({ seed: { low: 1, high: 2 } });
  const keyspace = new Keyspace(store, 70, 80, { register: () => 33 });
  const host = { nextWriteUs: (afterUs: number) => afterUs + 1, hasUnsavedRoom: () => true };
  keyspace.host = host;
  let lsn = 100;
  const run = (request: Request): string => {
    keyspace.begin(1_000_000 + 10 * lsn, ++lsn, false);
    return shown(execute(keyspace, request));
  };
  return { keyspace, host, run };
}

// Nodes of different releases exchange these results. Never update a snapshot in this file.

test("each kind of result keeps its bytes", () => {
  const all = [null, -2, 2n ** 60n, new Span().of(b("v")), { word: "OK" }, { failure: "E" }, [1]];
  expect(all.map((result) => bytesOf(result).toString("hex"))).toMatchInlineSnapshot(`
    [
      "00",
      "01fffffffffffffffe",
      "011000000000000000",
      "020000000176",
      "03000000024f4b",
      "040000000145",
      "0500000001010000000000000001",
    ]
  `);
});

test("the results of writing and reading an entry keep their fields", () => {
  const { run } = partition();
  const options = { expiry: -5_000, staleMs: 600, idleMs: 700, plainBytes: 9, tags: [b("t")], flags: 256 };
  expect({
    put: run(putOf(b("k"), b("v"), options)),
    refused: run(putOf(b("k"), b("w"), { if: "absent" })),
    find: run(ofKey(Code.find, b("k"))),
    nearFind: run(operation(Code.nearFind, [b("k")], { reader: 1 })),
    inspect: run(ofKey(Code.inspect, b("k"))),
    version: run(operation(Code.version, [b("k"), b("missing")])),
    watch: run(operation(Code.watch, [b("k")])),
    set: run(setOf(b("s"), b("text"), -900)),
    entry: run(ofKey(Code.entry, b("s"))),
    describe: run(operation(Code.describe, [b("s")], { valueBytes: 2 })),
    withState: run(operation(Code.describe, [b("s")], { valueBytes: 2, states: 7 })),
    scan: run(operation(Code.scan, [], { cursor: 0, count: 10, pattern: b("s") })),
  }).toMatchInlineSnapshot(`
    {
      "describe": "[0,4,880,[],"te"]",
      "entry": "["text",890]",
      "find": "["v",1,70,101,0,787,20,9,["t"],4980,700,600]",
      "inspect": "[1,2,64,0]",
      "nearFind": "["v",1,70,101,0,787,30,9,["t"],4970,700,600,33]",
      "put": "[1,70,101]",
      "refused": "[0,70,101]",
      "scan": "[4294967296,["s"]]",
      "set": "{"word":"OK"}",
      "version": "[101,0,70]",
      "watch": "[101,70]",
      "withState": "[0,4,870,[],"te",1]",
    }
  `);
});

test("the results of loads keep their fields", () => {
  const { keyspace, run } = partition();
  const load = (key: string, call: number, waitMs = 0, lifeMs = 50) =>
    run(loadOf(b(key), { holder: "h", call, lifeMs, waitMs, eager: 0, waitsForLoad: false }));
  const toWaiters = (key: string, end: Request): string[] => {
    keyspace.loads.of(key)!.waiters.push({ isLate: false } as never);
    return [run(end), shown(keyspace.completedLoads[0]!.result)];
  };
  const token = (id: number) => ({ ownershipEpoch: 80, id });
  expect({
    granted: load("k", 1),
    others: load("k", 2),
    made: toWaiters("k", putOf(b("k"), b("v"), { token: token(1), tags: [b("t")], plainBytes: 9 })),
    hit: load("k", 3),
    again: load("other", 4, 0, 0),
    second: load("other", 5),
    failed: toWaiters("other", abandonOf(b("other"), token(2), { outcome: "failed", message: "why" })),
  }).toMatchInlineSnapshot(`
    {
      "again": "[7,0,0,null]",
      "failed": [
        "1",
        "[5,0,0,null,"why"]",
      ],
      "granted": "[1,80,1,null]",
      "hit": "[0,0,0,["v",0,70,103,0,0,10,9,["t"],0,0,0]]",
      "made": [
        "[1,70,103]",
        "[3,0,0,["v",0,0,0,0,0,0,9,["t"],0,0,0]]",
      ],
      "others": "[2,80,1,null]",
      "second": "[1,80,2,null]",
    }
  `);
});

test("the results of turns keep their fields", () => {
  const { keyspace, run } = partition();
  const take = takeTurnOf(b("k"), { ticket: 0, lifeMs: 50, waitMs: 60 });
  run(setOf(b("k"), b("v")));
  const granted = run(take);
  run(take);
  const request = keyspace.awaited!.what as never;
  keyspace.turns.wait({ request } as never);
  expect({
    granted,
    outOfTurn: run(putOf(b("k"), b("w"), { turn: 0 })),
    contended: run(putOf(b("k"), b("w"), { turn: 1 })),
    last: run(putOf(b("k"), b("w"), { turn: 2 })),
  }).toMatchInlineSnapshot(`
    {
      "contended": "[1,70,105,1]",
      "granted": "[1,0,1,["v",1,70,101,0,0,-1,0,[],0,0,0]]",
      "last": "[1,70,106]",
      "outOfTurn": "[0,0,0,1]",
    }
  `);
});

test("the results of backed caches keep their fields", () => {
  const { host, run } = partition();
  const key = Buffer.concat([backedPrefixOf("carts"), b("7")]);
  const put = (condition?: "absent") =>
    run(putOf(key, b("5"), { turn: 0, isUnsaved: true, expiry: 500, ...(condition && { if: condition }) }));
  const cursor = { partition: 0, ownershipEpoch: 0, after: 0, upTo: 0 };
  const results = {
    put: put(),
    refused: put("absent"),
    add: run(operation(Code.addUnsaved, [key], { delta: 2 })),
    find: run(ofKey(Code.find, key)),
    claim: run(claimOf(b("carts"), cursor, 1, {})),
    skipped: run(claimOf(b("carts"), cursor, 1, {})),
  };
  host.hasUnsavedRoom = () => false;
  expect({
    ...results,
    full: run(putOf(key, b("longer"), { turn: 0, isUnsaved: true })),
    addWhenFull: run(operation(Code.addUnsaved, [key], { delta: 200 })),
  }).toMatchInlineSnapshot(`
    {
      "add": "[1,70,103,0,0,7,[1,0]]",
      "addWhenFull": "[0,0,0,0,2,207]",
      "claim": "[[80,1,1,0,[["ÿrcdb\\u0000åWþcartsþ7",70,0,["7",2147483648,70,103,0,0,40,0,["ringcache:volatile"],0,0,0,null,null,[1,0]],501]]]]",
      "find": "["7",2147483648,70,103,0,0,30,0,["ringcache:volatile"],0,0,0,null,null,[1,0]]",
      "full": "[0,0,0,0,2]",
      "put": "[1,70,101,0,0,0,[501,0]]",
      "refused": "[0,0,0]",
      "skipped": "[[80,0,1,1,[]]]",
    }
  `);
});

test("the results of rate limits keep their fields", () => {
  const { run } = partition();
  const early = { windowMs: 900, startAgeMs: 50, agesMs: [3, 2] };
  expect({
    none: run(countOf(b("k"), 0)),
    first: run(countOf(b("k"), -900)),
    early: run(countOf(b("k"), -900, { calls: 4, windowId: 1_001_910 }, early)),
    denied: run(countOf(b("k"), -900, undefined, undefined, { cost: 5, limit: 9 })),
  }).toMatchInlineSnapshot(`
    {
      "denied": "[8,880,1001910,0,0,1]",
      "early": "[8,890,1001910,1,2,0]",
      "first": "[1,900,1001910,0]",
      "none": "[null,0,0,0]",
    }
  `);
});

test("the results of collections keep their fields", () => {
  const { run } = partition();
  run(operation(Code.listPush, [b("l")], { elements: [b("a")] }));
  run(operation(Code.setAdd, [b("s")], { names: [b("m")] }));
  run(operation(Code.sortedAdd, [b("z")], { pairs: [b("m"), b("12345678")] }));
  run(operation(Code.hashSetExpire, [b("h")], { expiry: -900, pairs: [b("f"), b("v")] }));
  const page = { flags: Type.set, cursor: 0, count: 10, pattern: b("") };
  expect({
    listTake: run(operation(Code.listTake, [b("missing"), b("l")], { count: 1 })),
    sortedPop: run(operation(Code.sortedPop, [b("missing"), b("z")], { count: 1 })),
    scanMembers: run(operation(Code.scanMembers, [b("s")], page)),
    nearest: run(nearestExpiriesOf(b("h"))),
  }).toMatchInlineSnapshot(`
    {
      "listTake": "[1,"\\u0001a"]",
      "nearest": "[-1,860]",
      "scanMembers": "[0,"\\u0001m"]",
      "sortedPop": "[1,"12345678\\u0001m"]",
    }
  `);
});
