import { expect, test } from "vitest";
import { b } from "../../../../tests/support/ring/owner.ts";
import type { OneWrite } from "../../protocol/write-wire.ts";
import type { ReplicaLink } from "../../replication/replica-link.ts";
import { ReplicaStream } from "./replica-stream.ts";

function newStream() {
  const sent: number[] = [];
  const link = { add: (_stream: unknown, _partition: number, lsn: number) => sent.push(lsn) };
  const owner = { progressed: () => {}, refusedBy: () => {} };
  const stream = new ReplicaStream(owner, 1, b, link as unknown as ReplicaLink);
  return { stream, sent, write: (lsn: number) => stream.write(0, lsn, 0, {} as OneWrite) };
}

test("a new replica receives writes before commits wait for it, and is required before it is assigned", () => {
  const { stream, sent, write } = newStream();
  write(1);
  stream.startAt(1);
  write(2);
  expect(sent).toEqual([2]);
  expect(stream).toMatchObject({ state: "streaming", role: "learner", required: false });
  stream.becomeCandidate();
  expect(stream).toMatchObject({ role: "candidate", required: true });
  stream.becomeAssigned();
  stream.becomeCandidate();
  expect(stream).toMatchObject({ role: "assigned", required: true });
});

test("commits wait for an assigned replica that refuses writes until its stream is closed", () => {
  const { stream } = newStream();
  stream.becomeAssigned();
  stream.refused();
  expect(stream).toMatchObject({ state: "refused", hasEnded: true, required: true });
  stream.close();
  expect(stream).toMatchObject({ state: "closed", hasEnded: true, required: false });
});

test("a sync that continues after its stream was closed does not reopen it", () => {
  const { stream, sent, write } = newStream();
  stream.close();
  stream.startAt(0);
  stream.becomeCandidate();
  stream.refused();
  write(1);
  expect(stream).toMatchObject({ state: "closed", required: false });
  expect(sent).toEqual([]);
});

test("a replica stream asserts the order of its steps and writes", () => {
  const { stream, write } = newStream();
  expect(() => stream.becomeCandidate()).toThrow("without receiving writes");
  stream.startAt(5);
  expect(() => stream.startAt(5)).toThrow("started twice");
  expect(() => write(5)).toThrow("skipped or repeated");
  expect(() => write(7)).toThrow("skipped or repeated");
  expect(() => stream.confirmed(6)).toThrow("never sent");
});
