import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { Announcements } from "./announcements.ts";
import { type Batch, BatchReply, decodeBatch } from "./batch.ts";
import { PeerOutbox, stallMs } from "./outbox.ts";
import { PatternMatcher } from "./pattern-matcher.ts";
import { RemoteNode } from "./remote-node.ts";
import { topicKey } from "./topics.ts";

const mib = 1024 * 1024;

/** An outbox, and a receiver that answers when the test says so. */
class Link {
  readonly runtime = new ManualRuntime();
  readonly announcements = new Announcements();
  readonly overflowed = vi.fn();
  readonly outbox: PeerOutbox;
  readonly batches: Batch[] = [];
  receiver = new RemoteNode(new PatternMatcher());
  #inFlight: [Buffer, (reply: Buffer) => void] | undefined;

  constructor() {
    let sequence = 0;
    this.outbox = new PeerOutbox({
      runtime: this.runtime,
      announcements: this.announcements,
      nextSequence: () => ++sequence,
      send: (batch, answered) => {
        expect(this.#inFlight).toBeUndefined();
        this.#inFlight = [batch, answered];
      },
      stalled() {},
      overflowed: this.overflowed,
    });
  }

  change(name: string, before: number, after: number): void {
    this.announcements.update(topicKey("channels", name), before, after);
    this.outbox.announce(topicKey("channels", name));
  }

  /** Returns whether there was a batch. */
  async acknowledge(): Promise<boolean> {
    await this.runtime.settle();
    if (this.#inFlight === undefined) return false;
    const [bytes, answered] = this.#inFlight;
    this.#inFlight = undefined;
    const batch = decodeBatch(bytes);
    this.batches.push(batch);
    expect([this.receiver.apply(batch), this.receiver.apply(batch)]).toEqual([true, false]);
    answered(Buffer.of(this.receiver.snapshot === "none" ? BatchReply.snapshotNeeded : BatchReply.ok));
    return true;
  }

  async drain(): Promise<void> {
    while (await this.acknowledge());
  }
}

test("a change is confirmed only by a batch that contains it", async () => {
  const link = new Link();
  await link.runtime.settle();
  link.change("news", 0, 1);
  const confirmed = vi.fn();
  link.outbox.whenAnnounced(confirmed);
  await link.acknowledge();
  expect(confirmed).not.toHaveBeenCalled();
  await link.acknowledge();
  expect([confirmed.mock.calls.length, link.receiver.channels.get("news"), link.runtime.timers]).toEqual([
    1, 1, 0,
  ]);
});

test("a publisher waits for a slow receiver, which loses nothing", async () => {
  const link = new Link();
  for (let i = 0; i < 40; i++) link.outbox.publish(Buffer.alloc(mib, i));
  const resumed = vi.fn();
  link.outbox.whenRoom(resumed);
  for (let i = 0; i < 30; i++) {
    await link.runtime.advance(stallMs - 1);
    await link.acknowledge();
  }
  expect(resumed).not.toHaveBeenCalled();
  await link.drain();
  expect(resumed).toHaveBeenCalledOnce();
  expect(link.batches.flatMap(({ messages }) => messages.map((one) => one[0]))).toEqual([
    ...Array(40).keys(),
  ]);
});

test("callers don't wait for a stalled receiver, and only 32 MiB are queued for it", async () => {
  const link = new Link();
  const resumed = vi.fn();
  link.outbox.whenAnnounced(resumed);
  await link.runtime.advance(stallMs + 1);
  for (let i = 0; i < 40; i++) link.outbox.publish(Buffer.alloc(mib));
  link.outbox.whenRoom(resumed);
  expect([resumed.mock.calls.length, link.overflowed.mock.calls.length]).toEqual([2, 1]);
  await link.drain();
  expect(link.batches.flatMap(({ messages }) => messages)).toHaveLength(32);
});

test("a request from a stalled receiver clears the stall only once per batch", async () => {
  const { outbox, runtime } = new Link();
  const states: boolean[] = [];
  for (let i = 0; i < 2; i++) {
    await runtime.advance(stallMs + 1);
    outbox.revive();
    states.push(outbox.isStalled);
  }
  expect(states).toEqual([false, true]);
});

test("a stalled receiver that missed many changes gets a snapshot instead", async () => {
  const link = new Link();
  link.change("ended", 0, 1);
  link.change("kept", 0, 1);
  await link.runtime.advance(stallMs + 1);
  link.change("ended", 1, 0);
  for (let i = 0; i < 50_000; i++) {
    link.change(`brief-${i}`, 0, 1);
    link.change(`brief-${i}`, 1, 0);
  }
  await link.drain();
  expect([...link.receiver.channels]).toEqual([["kept", 1]]);
  expect(link.batches.flatMap(({ counts }) => counts).length).toBeLessThan(10_010);
});

test("a receiver that has forgotten the sender wants every message until it has a whole snapshot", async () => {
  const link = new Link();
  for (let i = 0; i < 5_000; i++) link.change(`channel-${i}`, 0, 1);
  await link.drain();
  link.receiver = new RemoteNode(new PatternMatcher());
  link.change("channel-0", 1, 2);
  const states: boolean[] = [];
  while (await link.acknowledge()) states.push(link.receiver.wantsEverything);
  expect(states).toEqual([true, true, true, false]);
  expect([link.receiver.channels.size, link.receiver.channels.get("channel-0")]).toEqual([5_000, 2]);
});
