/** What an owner answers to reads that another node has sent in one message. */
import { expect, test } from "vitest";
import { a } from "../../../tests/support/owner.ts";
import { ServedPartition } from "../../../tests/support/served-partition.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { emptyTable } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { setOf } from "../keyspace/operation.ts";
import { Batch } from "./batch.ts";
import { elsewhere } from "./routed-reads.ts";
import { serveReads } from "./served-reads.ts";

test("of values that are too large for one answer, the first is read and no other", () => {
  let serve: (request: IncomingRequest) => void;
  const ring = {
    ...{ nodeId: a.id, config: { partitions: 1, requestDeadlineMs: 5_000 }, isLeased: true },
    ...{ table: { ...emptyTable(1), members: [a] }, serves: () => true, on: () => {} },
    relay: { handle: () => {} },
    peers: { handle: (_kind: number, handler: typeof serve) => (serve = handler) },
  };
  const partition = new ServedPartition(ring);
  serveReads(ring as unknown as Ring, new Batch(partition.router, undefined));
  const keys = ["small", "large:1", "large:2", "large:3"];
  const answer = { waits: () => 0, done: () => {}, failed: () => {} };
  for (const key of keys) {
    const value = Buffer.alloc(key === "small" ? 3 : 2 * 1024 * 1024, 1);
    partition.owned.submit(setOf(Buffer.from(key), value), answer, 0);
  }
  const count = Buffer.alloc(2);
  count.writeUInt16BE(keys.length);
  const payload = Buffer.concat([
    count,
    ...keys.flatMap((key) => [Buffer.of(0, key.length), Buffer.from(key)]),
  ]);
  let reply = Buffer.alloc(0);
  serve!({ payload, reply: (bytes: Buffer) => (reply = Buffer.from(bytes)) } as unknown as IncomingRequest);
  expect(reply.subarray(0, 7)).toEqual(Buffer.of(0, 0, 0, 3, 1, 1, 1));
  expect([7, 11, 15].map((at) => reply.readInt32BE(at))).toEqual([elsewhere, elsewhere, elsewhere]);
  expect(partition.owned.hits).toBe(2);
  partition.close();
});
