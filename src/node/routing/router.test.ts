/** Tests a router's behaviour when links fail, with a fake ring and fake links. */
import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { a, b } from "../../../tests/support/ring/owner.ts";
import { RingcacheError } from "../../base/errors.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import { unknownRequest } from "../../peers/framing/frames.ts";
import type { CallHandler } from "../../peers/messages.ts";
import { emptyMap, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { silentLog } from "../../telemetry/log.ts";
import { countOf, sumOf } from "../../telemetry/metrics/histogram.ts";
import { Kind, OperationCounters, Path, Via } from "../../telemetry/metrics/operations.ts";
import { Partitions } from "../partition/partitions.ts";
import type { Listener } from "../protocol/answers.ts";
import {
  AnswerCode,
  absentAnswer,
  decodeRequest,
  encodeRefusal,
  type SentRequest,
} from "../protocol/wire.ts";
import { ClientAnswer } from "./client-answer.ts";
import { Router } from "./router.ts";

const deadlineMs = 5_000;
const remove = ofKey(Code.delete, Buffer.from("k"));
const linkLost = new RingcacheError("LINK_LOST", "the link was lost", { outcome: "unknown" });

/** The ring as node `a` sees it. Node `b` owns everything, and each request to it travels alone. */
class FakeRing {
  incarnation = a.incarnation;
  readonly nodeId = a.id;
  readonly config = { partitions: 1, requestDeadlineMs: deadlineMs };
  readonly map: PartitionMap = {
    ...emptyMap(1),
    epoch: 1,
    members: [a, b],
    assignments: [{ ...emptyMap(1).assignments[0]!, owner: b.id }],
  };
  readonly peers = { atTickEnd: (_to: unknown, flush: () => void): void => flush() };
  readonly calls: CallHandler[] = [];
  readonly sent: SentRequest[] = [];
  readonly relay = {
    handle: (): void => {},
    reaches: (): boolean => false,
    call: (_to: unknown, _kind: unknown, frame: Buffer, _ms: unknown, handler: CallHandler): void => {
      this.calls.push(handler);
      this.sent.push(decodeRequest(Buffer.from(frame)));
    },
  };

  on(): void {}
  nodeForPartition(): string {
    return b.id;
  }
  serves(): boolean {
    return false;
  }
}

function setUp(): {
  router: Router;
  ring: FakeRing;
  runtime: ManualRuntime;
  answers: (RingcacheError | Result)[];
  counters: OperationCounters;
} {
  const ring = new FakeRing();
  const runtime = new ManualRuntime();
  const counters = new OperationCounters(runtime);
  const router = new Router({
    ring: ring as unknown as Ring,
    runtime,
    log: silentLog,
    partitions: new Partitions(runtime, 1),
    counters,
  });
  const answers: (RingcacheError | Result)[] = [];
  const listener: Listener = {
    done: (_, result) => answers.push(result),
    failed: (_, error) => answers.push(error),
  };
  router.execute(remove, 0, new ClientAnswer(router, Via.redis, deadlineMs).begin(remove, 0, listener), 0, 1);
  return { router, ring, runtime, answers, counters };
}

test("a write whose link broke is resent, and returns the retry's result", async () => {
  const { ring, runtime, answers } = setUp();
  ring.calls[0]!.failed(linkLost);
  await runtime.advance(100);
  expect(ring.calls).toHaveLength(2);
  ring.calls[1]!.reply(absentAnswer);
  expect(answers).toEqual([0]);
});

test("a write keeps its first origin and number however often its node is fenced", async () => {
  const { ring, runtime, answers } = setUp();
  for (const incarnation of ["a2", "a3"]) {
    ring.incarnation = incarnation;
    ring.calls.at(-1)!.failed(linkLost);
    await runtime.advance(100);
  }
  const origins = [undefined, a.incarnation, a.incarnation];
  expect(ring.sent).toMatchObject(origins.map((origin) => ({ origin, sequence: 1 })));
  ring.calls[2]!.reply(absentAnswer);
  expect(answers).toEqual([0]);
});

test("a routed operation is counted once under its API, and timed across all attempts", async () => {
  const { ring, runtime, counters } = setUp();
  ring.calls[0]!.failed(linkLost);
  await runtime.advance(100);
  expect(countOf(counters.read().latency[Via.redis]![Path.routed]!)).toBe(0);
  ring.calls[1]!.reply(absentAnswer);
  const { counts, latency } = counters.read();
  expect(counts[Via.redis]![Kind.delete]).toEqual([1, 0, 0, 0, 0, 0, 0]);
  expect(sumOf(latency.flat())).toEqual(latency[Via.redis]![Path.routed]);
  expect(latency[Via.redis]![Path.routed]!.sumMs).toBeCloseTo(100, 0);
});

test("an operation that an older owner doesn't support fails immediately with UPGRADE_INCOMPLETE", async () => {
  const { ring, runtime, answers } = setUp();
  ring.calls[0]!.failed(unknownRequest("b"));
  expect(answers).toMatchObject([{ code: "UPGRADE_INCOMPLETE", outcome: "none" }]);
  await runtime.advance(deadlineMs);
  expect(ring.calls).toHaveLength(1);
});

test("a failed routed operation is counted by its error code", () => {
  const { ring, counters } = setUp();
  const late = new RingcacheError("DEADLINE_EXCEEDED", "b didn't answer in time", { outcome: "unknown" });
  ring.calls[0]!.failed(late);
  expect(counters.read().counts[Via.redis]![Kind.delete]).toEqual([0, 1, 0, 0, 0, 0, 0]);
});

test("a write that the local replica completes is answered immediately, and the owner's reply is ignored", async () => {
  const { router, ring, runtime, answers } = setUp();
  router.unanswered.completed(2, true);
  expect(answers).toEqual([]);
  router.unanswered.completed(1, true);
  expect(answers).toEqual([1]);
  router.unanswered.completed(1, true);
  ring.calls[0]!.reply(absentAnswer);
  ring.calls[0]!.failed(linkLost);
  await runtime.advance(2 * deadlineMs);
  expect(answers).toHaveLength(1);
  expect(ring.calls).toHaveLength(1);
  expect(router.unanswered.oldest).toBe(2);
});

test("a write that is waiting to be resent ignores completions until it has been sent again", async () => {
  const { router, ring, runtime, answers } = setUp();
  ring.calls[0]!.failed(linkLost);
  router.unanswered.completed(1, true);
  expect(answers).toEqual([]);
  await runtime.advance(100);
  router.unanswered.completed(1, true);
  expect(answers).toEqual([1]);
});

test("a Redis client's write outlasts its deadline while scripts run, up to a limit", async () => {
  const { router, ring, runtime, answers } = setUp();
  while (answers.length === 0) {
    await runtime.advance(deadlineMs);
    router.extension.renew();
    ring.calls.at(-1)!.reply(encodeRefusal(AnswerCode.late, 1));
  }
  expect(ring.sent).toMatchObject(Array.from({ length: 13 }, () => ({ sequence: 1 })));
  expect(answers).toMatchObject([{ code: "DEADLINE_EXCEEDED", outcome: "none" }]);
});

test("a script doesn't extend the deadline of the library's read", async () => {
  const { router, ring, runtime } = setUp();
  const errors: unknown[] = [];
  const read = ofKey(Code.get, Buffer.from("other"));
  const listener: Listener = {
    done: () => errors.push(undefined),
    failed: (_, { code }) => errors.push(code),
  };
  router.execute(read, 0, new ClientAnswer(router, Via.library, deadlineMs).begin(read, 0, listener), 0, 2);
  await runtime.advance(1_000);
  router.extension.renew();
  ring.calls.at(-1)!.reply(encodeRefusal(AnswerCode.late, 1));
  expect(errors).toEqual(["DEADLINE_EXCEEDED"]);
});

test("a Redis client's write whose call times out during a script is sent again under its number", async () => {
  const { router, ring, runtime, answers } = setUp();
  await runtime.advance(deadlineMs);
  router.extension.renew();
  ring.calls[0]!.failed(
    new RingcacheError("DEADLINE_EXCEEDED", "b didn't answer in time", { outcome: "unknown" }),
  );
  await runtime.advance(100);
  ring.calls[1]!.reply(absentAnswer);
  expect([ring.sent.map(({ sequence }) => sequence), answers]).toEqual([[1, 1], [0]]);
});
