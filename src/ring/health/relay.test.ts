import { afterEach, expect, test } from "vitest";
import type { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { Peers } from "../../peers/peers.ts";
import { silentLog } from "../../telemetry/log.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { Relay } from "./relay.ts";

const kind = 77;
const open: Node[] = [];

afterEach(async () => {
  await Promise.all(open.splice(0).map(({ peers }) => peers.close()));
});

/** A member that answers requests of {@link kind} with the sender and the payload. */
class Node {
  readonly peers: Peers;
  readonly relay: Relay;
  readonly unreachable: string[] = [];
  /** The unreachable members that this node has reported to the others. */
  readonly reported: string[] = [];
  served = 0;
  answers = true;
  member!: Member;

  constructor(id: string, transport: MemoryTransport) {
    const self = { id, incarnation: `${id}-1` };
    const secret = Buffer.alloc(32);
    const options = { runtime: systemRuntime, transport, log: silentLog, clusterName: "p", secret };
    this.peers = new Peers({ ...options, self });
    this.relay = new Relay({
      peers: this.peers,
      self: () => self,
      map: () => ({ members: open.map(({ member }) => member) }) as unknown as PartitionMap,
      client: () => undefined,
      heartbeats: { unreachable: () => this.unreachable, unknown: () => [] },
      reports: () => open.map(({ member, reported }) => ({ ...member, unreachable: reported, unknown: [] })),
    });
    this.relay.handle(kind, (request) => {
      this.served++;
      if (this.answers) request.reply(Buffer.from(`${request.from.incarnation}: ${request.payload}`));
    });
    open.push(this);
  }

  ask(to: Pick<Node, "member">, timeoutMs = 10_000, asked = kind): Promise<string> {
    return new Promise((resolve, reject) => {
      const reply = (answer: Buffer): void => resolve(answer.toString());
      this.relay.call(to.member, asked, Buffer.from("hello"), timeoutMs, { reply, failed: reject });
    });
  }
}

async function nodes(): Promise<[Node, Node, Node]> {
  const transport = new MemoryTransport(systemRuntime);
  const made = ["a", "b", "c"].map((id) => new Node(id, transport));
  for (const node of made) {
    const { host, port } = await node.peers.listen("", 0);
    const place = { host, port, http: "", zone: "", leaving: false, dead: "" } as const;
    node.member = { ...node.peers.self, ...place };
  }
  return made as [Node, Node, Node];
}

function cut(one: Node, other: Node): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.unreachable.push(to.member.id);
    from.reported.push(to.member.id);
  }
}

test("a request to an unreachable member is relayed, and keeps its original sender", async () => {
  const [a, b, c] = await nodes();
  expect(await a.ask(b)).toBe("a-1: hello");
  cut(a, b);
  expect(await a.ask(b)).toBe("a-1: hello");
  const { linksUp } = a.peers.stats();
  expect([b.served, c.served, linksUp]).toEqual([2, 0, 2]);
});

test("a failed relayed request reports whether it may have been executed", async () => {
  const [a, b, c] = await nodes();
  cut(a, b);
  b.answers = false;
  const late = (await a.ask(b, 100).catch((error: unknown) => error)) as RingcacheError;
  expect([late.code, late.outcome, b.served]).toEqual(["LINK_LOST", "unknown", 1]);
  // A relay never forwards through another relay.
  c.unreachable.push("b");
  const refused = (await a.ask(b).catch((error: unknown) => error)) as RingcacheError;
  expect([refused.code, refused.outcome, b.served]).toEqual(["PEER_UNREACHABLE", "none", 1]);
});

test("an unknown request kind is refused without breaking a link, whether direct or relayed", async () => {
  const [a, b, c] = await nodes();
  for (const isCut of [false, true]) {
    if (isCut) cut(a, b);
    await a.ask(b);
    const refused = (await a.ask(b, 10_000, kind + 1).catch((error: unknown) => error)) as RingcacheError;
    expect([refused.code, refused.outcome]).toEqual(["METHOD_UNKNOWN", "none"]);
  }
  const lost = [a, b, c].flatMap(({ peers }) => peers.byPeer()).map(({ lostLinks }) => lostLinks);
  expect(lost.every((links) => links === 0)).toBe(true);
});

test("a relay doesn't forward to a dead member, even if the caller believes it is alive", async () => {
  const [a, b] = await nodes();
  cut(a, b);
  b.answers = false;
  const { member } = b;
  b.member = { ...member, dead: "silent" };
  const refused = (await a.ask({ member }).catch((error: unknown) => error)) as RingcacheError;
  expect([refused.code, refused.outcome, b.served]).toEqual(["PEER_UNREACHABLE", "none", 0]);
});

test("every kind of request has a number of its own", () => {
  const numbers = Object.values(PeerKind);
  expect(new Set(numbers).size).toBe(numbers.length);
});
