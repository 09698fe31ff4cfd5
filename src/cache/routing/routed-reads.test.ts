/** Reads that other nodes are asked for. */
import { expect, test } from "vitest";
import { plain } from "../../../tests/support/ask.ts";
import { a, b } from "../../../tests/support/owner.ts";
import { ServedPartition } from "../../../tests/support/served-partition.ts";
import type { CallHandler } from "../../peers/messages.ts";
import { emptyTable } from "../../ring/partition-map/partition-map.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { Code } from "../keyspace/operation.ts";
import { Batch } from "./batch.ts";
import { absent, elsewhere } from "./routed-reads.ts";

test("whoever reads many keys in a turn, they reach their owner in one message", () => {
  const messages: { keys: number; handler: CallHandler }[] = [];
  let endTurn = (): void => {};
  const partition = new ServedPartition({
    ...{ nodeId: a.id, config: { partitions: 1, requestDeadlineMs: 5_000 }, leaseLeftMs: 1 },
    ...{ table: { ...emptyTable(1), members: [a, b] }, serves: () => false, on: () => {} },
    ...{ nodeForPartition: () => b.id, relay: { handle: () => {}, reaches: () => true } },
    peers: {
      atTurnEnd: (_to: unknown, fn: () => void) => (endTurn = fn),
      call: (_to: unknown, _kind: number, payload: Buffer, _timeoutMs: number, handler: CallHandler) =>
        messages.push({ keys: payload.readUInt16BE(0), handler }),
    },
  });
  const told: unknown[] = [];
  for (const who of ["first", "second"]) {
    const batch = new Batch(partition.router, Via.library);
    for (const key of ["1", "2"]) batch.add(Code.get, Buffer.from(key), 0, 1);
    const isValid = batch.read({
      done: (number, result) => told.push([who, number, plain(result)]),
      failed: (number, { code }) => told.push([who, number, code]),
      elsewhere: (number) => told.push([who, number, "elsewhere"]),
    });
    expect(isValid).toBe(true);
  }
  expect([messages.length, told.length]).toEqual([0, 0]);
  endTurn();
  expect(messages.map(({ keys }) => keys)).toEqual([4]);
  const answer = Buffer.alloc(17, "v");
  for (const [i, code] of [absent, 1].entries()) answer.writeInt32BE(code, 4 * i);
  answer.writeInt32BE(elsewhere, 9);
  answer.writeInt32BE(absent, 13);
  messages[0]!.handler.reply(answer);
  expect(told).toEqual([
    ["first", 0, null],
    ["first", 1, "v"],
    ["second", 0, "elsewhere"],
    ["second", 1, null],
  ]);
  partition.close();
});
