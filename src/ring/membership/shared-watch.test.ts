import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { RingcacheError } from "../../base/errors.ts";
import type { Change, Watch, WatchHandlers } from "../../coordination/coordination.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import type { CallHandler, PeerAddress, RequestHandler } from "../../peers/messages.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import { pollSourcesOf, SharedWatch } from "./shared-watch.ts";

const heartbeatMs = 1_000;

/** Counts the changes that the store delivers to this node. */
class CountedBucket extends FaultyBucket {
  delivered = 0;

  override watch(handlers: WatchHandlers): Watch {
    const change = (change: Change): void => {
      this.delivered++;
      handlers.change(change);
    };
    return super.watch({ ...handlers, change });
  }
}

interface Node {
  readonly id: string;
  readonly bucket: CountedBucket;
  readonly watch: SharedWatch;
  readonly seen: Map<string, string | undefined>;
  losses: number;
  /** Writes one heartbeat. */
  beat(text?: string): Promise<void>;
}

let runtime: ManualRuntime;
let store: MemoryStore;
const handlers = new Map<string, RequestHandler>();
const nodes: Node[] = [];
/** Ids of the nodes that don't answer polls. */
const silent = new Set<string>();
let pollSources: string[];
let isUrgent: boolean;
let polls: number;

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
  pollSources = ["a", "b"];
  isUrgent = false;
  polls = 0;
  silent.clear();
});

afterEach(() => {
  for (const { watch } of nodes.splice(0)) watch.stop();
});

function addressOf(id: string): PeerAddress {
  return { id, incarnation: `${id}1`, host: "h", port: 1 };
}

function call(
  from: string,
  peer: PeerAddress,
  payload: Uint8Array,
  timeoutMs: number,
  handler: CallHandler,
): void {
  let isOver = false;
  polls++;
  const end = (how: () => void): void => {
    if (!isOver) runtime.soon(how);
    isOver = true;
  };
  runtime.after(timeoutMs, () => end(() => handler.failed(new RingcacheError("DEADLINE_EXCEEDED", "late"))));
  if (silent.has(peer.id)) return;
  handlers.get(peer.id)!({
    from: addressOf(from),
    payload: Buffer.from(payload),
    hasRoom: () => true,
    reply: (answer) => end(() => handler.reply(Buffer.from(answer))),
  });
}

async function start(id: string): Promise<Node> {
  const bucket = new CountedBucket(await new MemoryCoordination(store).openBucket("members"));
  const seen = new Map<string, string | undefined>();
  let revision = 0;
  let beats = 0;
  const node: Node = {
    ...{ id, bucket, seen, losses: 0 },
    watch: new SharedWatch({
      current() {},
      ended() {},
      isUrgent: () => isUrgent,
      ...{
        bucket,
        runtime,
        heartbeatMs,
        self: () => addressOf(id),
        pollSources: () => pollSources.map(addressOf),
      },
      peers: {
        handle: (_, handler) => void handlers.set(id, handler),
        call: (peer, _, payload, timeoutMs, handler) => call(id, peer, payload, timeoutMs, handler),
      },
      change: ({ key, value }) => void seen.set(key, value && Buffer.from(value).toString()),
      lost: () => {
        node.losses++;
        revision = 0;
      },
    }),
    async beat(text = "") {
      const value = Buffer.from(`{"text":"${text}","beat":${++beats}}`);
      const result = await (revision === 0 ? bucket.create(id, value) : bucket.update(id, value, revision));
      if (!result.written) throw new Error(`${id} couldn't write its record`);
      revision = result.revision;
      node.watch.renewed(revision);
    },
  };
  nodes.push(node);
  await runtime.settle();
  return node;
}

async function beats(count: number, of: readonly Node[] = nodes): Promise<void> {
  for (let i = 0; i < count; i++) {
    for (const node of of) await node.beat();
    await runtime.advance(heartbeatMs);
  }
}

async function delivered(count: number): Promise<number[]> {
  const before = nodes.map(({ bucket }) => bucket.delivered);
  await beats(count);
  return nodes.map(({ bucket }, i) => bucket.delivered - before[i]!);
}

async function cluster(): Promise<Node[]> {
  for (const id of ["a", "b", "c", "d"]) await start(id);
  await beats(3);
  return nodes;
}

test("only one node watches the store, and forwards changes to the others", async () => {
  const [a, , , d] = await cluster();
  expect(await delivered(5)).toEqual([20, 0, 0, 0]);
  await a!.beat("new");
  await runtime.advance(50);
  expect(d!.seen.get("a")).toContain("new");
  await d!.bucket.remove("c", (await d!.bucket.get("c"))!.revision);
  await runtime.advance(50);
  expect([...d!.seen.keys()]).toContain("c");
  expect(d!.seen.get("c")).toBeUndefined();
});

test("a node polls once per heartbeat, and four times while it needs renewals promptly", async () => {
  await cluster();
  const pollsPerHeartbeat = async (): Promise<number> => {
    await beats(2);
    polls = 0;
    await beats(5);
    return polls / 5 / 3;
  };
  expect(await pollsPerHeartbeat()).toBe(1);
  isUrgent = true;
  expect(await pollsPerHeartbeat()).toBe(4);
});

test("a node whose patient poll goes unanswered sees the other renewals within a lease", async () => {
  const [, b, , d] = await cluster();
  silent.add("a");
  await b!.beat();
  await runtime.advance(heartbeatMs);
  await b!.beat("new");
  await runtime.advance(heartbeatMs + 100);
  expect(d!.seen.get("b")).toContain("new");
});

test("nodes fall back to the second source if the first is silent, and then to the store", async () => {
  isUrgent = true;
  await cluster();
  silent.add("a");
  await beats(3);
  expect(await delivered(3)).toEqual([12, 12, 0, 0]);
  silent.add("b");
  await beats(3);
  expect((await delivered(1)).slice(2)).toEqual([4, 4]);
  silent.clear();
  await beats(8);
  expect(await delivered(3)).toEqual([12, 0, 0, 0]);
});

test("a node that stops seeing its own heartbeats polls another member", async () => {
  const [a, , , d] = await cluster();
  a!.bucket.deaf = true;
  await beats(4);
  await d!.beat("still heard");
  await runtime.advance(300);
  expect(nodes.slice(1).map(({ seen }) => seen.get("d")?.includes("still heard"))).toEqual([
    true,
    true,
    true,
  ]);
});

test("when a source shuts down, its pollers switch to the next one immediately", async () => {
  const [a, b, , d] = await cluster();
  a!.watch.stop();
  await runtime.advance(300);
  await b!.beat("new");
  await runtime.advance(300);
  expect(d!.seen.get("b")).toContain("new");
});

test("every node notices a store wipe, and sees rewritten records immediately", async () => {
  const [, , , d] = await cluster();
  store.wipe();
  await runtime.settle();
  expect(nodes.map(({ losses }) => losses)).toEqual([1, 1, 1, 1]);
  await nodes[1]!.beat("back");
  await runtime.settle();
  expect(d!.seen.get("b")).toContain("back");
  await beats(8);
  expect(await delivered(2)).toEqual([8, 0, 0, 0]);
});

test("the coordinator is the preferred source, and a small cluster has none", () => {
  const member = (id: string, leaving = false) => ({
    ...addressOf(id),
    http: "",
    zone: "",
    leaving,
    dead: "",
  });
  const members = [member("a", true), member("b"), member("c"), member("d")];
  const map = { epoch: 1, members, assignments: [], writer: "" } as PartitionMap;
  const ids = (coordinator: string, max: number) => pollSourcesOf(map, coordinator, max).map(({ id }) => id);
  expect(ids("c", 3)).toEqual(["c", "b"]);
  expect(ids("a", 3)).toEqual(["b"]);
  expect(ids("c", 4)).toEqual([]);
});
