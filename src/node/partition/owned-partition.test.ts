import { expect, test } from "vitest";
import { ServedPartition } from "../../../tests/support/node/served-partition.ts";
import { RingcacheError } from "../../base/errors.ts";
import { setOf } from "../../engine/keyspace/operation.ts";

test("closing a partition doesn't commit writes that its replica has not confirmed", () => {
  const served = new ServedPartition({ config: {}, on() {}, relay: { handle() {} } });
  const { owned } = served;
  const replica = served.addReplica();
  const answer = { waits: () => Number.POSITIVE_INFINITY, done() {}, failed() {} };
  for (const key of ["a", "b"]) owned.submit(setOf(Buffer.from(key), Buffer.from("x"), 0), answer, 0, 0);
  replica.confirmed(1);
  owned.close(new RingcacheError("LINK_LOST", "fenced"));
  served.close();
  expect([owned.data.lsn, owned.committedLsn]).toEqual([2, 1]);
});
