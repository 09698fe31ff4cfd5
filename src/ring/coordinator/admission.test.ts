import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { Peers } from "../../peers/peers.ts";
import { silentLog } from "../../telemetry/log.ts";
import { emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { MemberAdmission } from "./admission.ts";
import { Connectivity } from "./connectivity.ts";

/** A node with peer links over a shared in-memory network. */
class Node {
  readonly peers: Peers;
  readonly admission: MemberAdmission;
  changes = 0;
  member: Member;

  constructor(id: string) {
    const identity = { id, incarnation: `${id}1` };
    this.member = {
      ...identity,
      host: "h",
      port: 0,
      http: "",
      zone: "",
      leaving: false,
      dead: "",
      about: thisRelease,
    };
    this.peers = new Peers({
      ...{ runtime: systemRuntime, transport: network, log: silentLog, clusterName: "p" },
      self: identity,
      secret: Buffer.alloc(32),
    });
    this.admission = new MemberAdmission({
      ...{ runtime, log: silentLog },
      connectivity: new Connectivity({
        peers: this.peers,
        clusterFlags: "--platform p",
        self: () => this.member,
      }),
      self: () => this.member,
    });
    this.admission.on("changed", () => void this.changes++);
    nodes.set(id, this);
  }

  /** Returns the ids that this node admits, in map order. */
  admits(members: Node[], newcomers: Node[]): string[] {
    const map: PartitionMap = { ...emptyMap(1), members: members.map(({ member }) => member) };
    const all = [...members, ...newcomers].map(({ member }) => member);
    return this.admission.admit(all, map).map(({ id }) => id);
  }

  async changed(): Promise<void> {
    const { changes } = this;
    while (this.changes === changes) await new Promise((resolve) => setImmediate(resolve));
  }

  /** Retries admission until a refusal is published. */
  async refuses(members: Node[], newcomers: Node[]): Promise<void> {
    while (this.admission.refusals().length === 0) {
      this.admits(members, newcomers);
      await runtime.advance(50);
    }
  }
}

const remedy =
  "Check their --advertise addresses and the firewalls between them. If a doesn't belong in this cluster, run `ringcache remove a --platform p`.";

let runtime: ManualRuntime;
let network: MemoryTransport;
let nodes: Map<string, Node>;

beforeEach(() => {
  runtime = new ManualRuntime();
  network = new MemoryTransport(systemRuntime);
  nodes = new Map();
});
afterEach(() => Promise.all([...nodes.values()].map(({ peers }) => peers.close())));

async function start(id: string): Promise<Node> {
  const node = new Node(id);
  const { port } = await node.peers.listen("h", 0);
  node.member = { ...node.member, port };
  return node;
}

test("the first node admits itself, and others once they pass its connectivity check", async () => {
  const [a, b] = [await start("a"), await start("b")];
  expect(a.admits([], [a, b])).toEqual(["a"]);
  await a.changed();
  expect(a.admits([a], [b])).toEqual(["a", "b"]);
  expect(a.admission.refusals()).toEqual([]);
});

test("only two members test a newcomer, however large the cluster is", async () => {
  const members = await Promise.all(["a", "b", "c", "d"].map(start));
  const e = await start("e");
  expect(members[0]!.admits(members, [e])).toEqual(["a", "b", "c", "d"]);
  await members[0]!.changed();
  expect(members[0]!.admits(members, [e])).toEqual(["a", "b", "c", "d", "e"]);
  const met = members.filter(({ peers }) => peers.byPeer().some(({ peer }) => peer === "e"));
  expect(met).toHaveLength(2);
});

test("an unreachable newcomer is refused with a reason, and admitted once it is reachable", async () => {
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const { port } = c.member;
  c.member = { ...c.member, port: 99 };
  await a.refuses([a, b], [c]);
  expect(a.admission.refusals()).toEqual([
    {
      incarnation: "c1",
      why:
        "c was not admitted to the ring: a can't reach c at h:99: connection refused. " +
        `Either node may be the wrong one: c at h:99, or the member a at h:${a.member.port}. ${remedy}`,
    },
  ]);
  // The check is retried, but only after a backoff.
  expect(a.admits([a, b], [c])).toEqual(["a", "b"]);
  c.member = { ...c.member, port };
  const changed = a.changed();
  await runtime.advance(1_000);
  await changed;
  expect(a.admits([a, b], [c])).toEqual(["a", "b"]);
  await a.changed();
  expect(a.admits([a, b], [c])).toEqual(["a", "b", "c"]);
  expect(a.admission.refusals()).toEqual([]);
});

test("a member with a wrong address blocks newcomers, and the refusal explains how to fix it", async () => {
  const [a, b] = [await start("a"), await start("b")];
  // To b, this address is its own.
  a.member = { ...a.member, port: b.member.port };
  await a.refuses([a], [b]);
  const [refusal] = a.admission.refusals();
  expect(refusal?.why).toBe(
    `b was not admitted to the ring: it can't reach a at h:${b.member.port}: another node answers there. ` +
      `Either node may be the wrong one: b at h:${b.member.port}, or the member a at h:${b.member.port}. ${remedy}`,
  );
});

test("a newcomer that fails the check with one member is admitted by two others", async () => {
  const members = await Promise.all(["a", "b", "c"].map(start));
  const d = await start("d");
  const [a, b] = members;
  // Nothing listens at the address where d dials b back.
  b!.member = { ...b!.member, port: 99 };
  expect(a!.admits(members, [d])).toEqual(["a", "b", "c"]);
  await a!.changed();
  expect(a!.admits(members, [d])).toEqual(["a", "b", "c", "d"]);
});
