import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/memory-cluster.ts";
import { RingcacheError } from "../../base/errors.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { Span } from "../../storage/span.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../keyspace/operation.ts";
import { ok } from "../keyspace/result.ts";

let cluster: MemoryCluster;

beforeAll(async () => {
  cluster = await MemoryCluster.start();
});
afterAll(() => cluster.close());

const execute = (request: Operation) =>
  new Promise((resolve) =>
    cluster.nodes[0]!.execute(request, (error, result) =>
      resolve(error ?? (result instanceof Span ? result.text : result)),
    ),
  );
const add = (key: Buffer, amount = 1) => execute(operation(Code.add, [key], { numbers: [amount] }));
const keysOf = (prefix: string) => Array.from({ length: 100 }, (_, i) => Buffer.from(`${prefix}:${i}`));

function spyOnCalls() {
  const { peers } = cluster.nodes[0]!.ring;
  const original = peers.call.bind(peers);
  const spy = vi.spyOn(peers, "call");
  onTestFinished(() => spy.mockRestore());
  return { spy, original };
}

test("the writes of a tick travel in one message per owner", async () => {
  const { spy } = spyOnCalls();
  const keys = keysOf("one");
  expect(await Promise.all(keys.map((key, i) => add(key, i - 50)))).toEqual(keys.map((_, i) => i - 50));
  const kinds = spy.mock.calls.map(([, kind]) => kind);
  expect(kinds.filter((kind) => kind === PeerKind.writes || kind === PeerKind.command)).toEqual([
    PeerKind.writes,
    PeerKind.writes,
  ]);
});

test("neither a read nor an unbatched write overtakes them", async () => {
  for (const key of keysOf("order").slice(0, 20)) {
    const append = operation(Code.append, [key], { values: [Buffer.from("0")] });
    const results = [
      execute(setOf(key, Buffer.from("1"))),
      execute(append),
      add(key),
      execute(ofKey(Code.get, key)),
    ];
    expect(await Promise.all(results)).toEqual([ok, 2, 11, "11"]);
  }
});

test("when the reply is lost, each write is retried and executed once", async () => {
  const { spy, original } = spyOnCalls();
  spy.mockImplementation((peer, kind, payload, timeoutMs, handler) => {
    const lose = () => handler.failed(new RingcacheError("LINK_LOST", "cut", { outcome: "unknown" }));
    original(
      peer,
      kind,
      payload,
      timeoutMs,
      kind === PeerKind.writes ? { reply: lose, failed: lose } : handler,
    );
  });
  const keys = keysOf("lost");
  for (const sum of [1, 2])
    expect(await Promise.all(keys.map((key) => add(key)))).toEqual(keys.map(() => sum));
  expect(spy.mock.calls.some(([, kind]) => kind === PeerKind.command)).toBe(true);
});
