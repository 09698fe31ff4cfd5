import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../../base/errors.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import type { CallHandler, PeerAddress, PeerIdentity, RequestHandler } from "../../peers/messages.ts";
import { Peers } from "../../peers/peers.ts";
import { SilenceWatch } from "../../peers/silence.ts";
import { silentLog } from "../../telemetry/log.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { PeerHeartbeats, pingIntervalMs } from "./peer-heartbeats.ts";

const heartbeatMs = 1_000;
const leaseMs = 3_000;
const promiseMs = leaseMs * 1.02;
const intervalMs = pingIntervalMs(heartbeatMs, leaseMs);
/** The time within which a silent member with pending calls becomes unreachable. */
const noticedMs = leaseMs / 2 + 2 * intervalMs;

function member(id: string, incarnation = `${id}1`, more: Partial<Member> = {}): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "", ...more };
}

/** A fake `Peers` that records and answers one node's pings. */
class Wire {
  readonly #runtime: ManualRuntime;
  readonly sent: { to: PeerAddress; kind: number; payload: Buffer; handler: CallHandler }[] = [];
  handler: RequestHandler | undefined;
  /** The number of other pending calls, by member id. */
  readonly waiting = new Map<string, number>();
  /** The number of other calls that were answered, by member id. */
  readonly answered = new Map<string, number>();
  readonly silence: SilenceWatch;
  /** How each member answers: with this byte, with an error, or only at {@link release}. */
  readonly answers = new Map<string, number | "held" | "PEER_REFUSED" | "PEER_UNREACHABLE" | "OVERLOADED">();
  #held: (() => void)[] = [];

  constructor(runtime: ManualRuntime) {
    this.#runtime = runtime;
    this.silence = new SilenceWatch(runtime, Number.POSITIVE_INFINITY);
  }

  handle(_kind: number, handler: RequestHandler): void {
    this.handler = handler;
  }

  call(to: PeerAddress, kind: number, payload: Uint8Array, timeoutMs: number, handler: CallHandler): void {
    this.sent.push({ to, kind, payload: Buffer.from(payload), handler });
    const answer = this.answers.get(to.id) ?? 1;
    const soon = (run: () => void): void => this.#runtime.soon(run);
    if (typeof answer === "number") soon(() => handler.reply(Buffer.of(answer)));
    else if (answer !== "held") soon(() => handler.failed(new RingcacheError(answer, "failed")));
    else {
      let ended = false;
      const end = (run: () => void) => () => {
        if (!ended) run();
        ended = true;
      };
      this.#runtime.after(
        timeoutMs,
        end(() => handler.failed(new RingcacheError("DEADLINE_EXCEEDED", "late"))),
      );
      this.#held.push(end(() => handler.reply(Buffer.of(1))));
    }
  }

  /** Makes the member respond with `answer` from now on, and simulates a pending call to it. */
  fail(id: string, answer: "held" | "PEER_REFUSED" | "PEER_UNREACHABLE"): void {
    this.answers.set(id, answer);
    this.silence.beforeCalls();
    this.waiting.set(id, 1);
  }

  waitingFor({ id }: PeerAddress): number {
    return this.waiting.get(id) ?? 0;
  }

  answersFrom({ id }: PeerAddress): number {
    return this.answered.get(id) ?? 0;
  }

  /** Answers what was held, as if the answers had been on the way until now. */
  release(): void {
    const held = this.#held;
    this.#held = [];
    for (const answer of held) answer();
  }

  /** Pings the node under test and returns its answer. */
  ask(from: PeerIdentity, payload: Buffer): number[] {
    const replies: number[] = [];
    this.handler!({ from, payload, hasRoom: () => true, reply: (bytes) => void replies.push(bytes[0]!) });
    return replies;
  }

  pings(id: string): number {
    return this.sent.filter(({ to }) => to.id === id).length;
  }
}

let runtime: ManualRuntime;
let wire: Wire;
let heartbeats: PeerHeartbeats;
let changes: string[][];
let mayGrant: (from: PeerIdentity) => boolean;
const self = member("a");
const asking = (ms: number): Buffer => {
  const payload = Buffer.alloc(4);
  payload.writeUInt32BE(ms);
  return payload;
};

beforeEach(() => {
  runtime = new ManualRuntime();
  wire = new Wire(runtime);
  changes = [];
  mayGrant = () => true;
  heartbeats = new PeerHeartbeats({
    runtime,
    log: silentLog,
    peers: wire,
    leaseMs,
    heartbeatMs,
    mayGrant: (from) => mayGrant(from),
  });
  heartbeats.on("changed", () => void changes.push([...heartbeats.unreachable()]));
});

afterEach(() => {
  heartbeats.stop();
});

describe("pings", () => {
  test("go to every living member but this one, at once and every heartbeat", async () => {
    heartbeats.setMembers(self, [self, member("b"), member("c"), member("d", "d1", { dead: "silent" })]);
    expect(wire.sent.map(({ to, kind, payload }) => [to.id, kind, payload.readUInt32BE()])).toEqual([
      ["b", 4, leaseMs],
      ["c", 4, leaseMs],
    ]);
    await runtime.advance(leaseMs);
    expect(wire.pings("b")).toBe(1 + leaseMs / heartbeatMs);
    expect(wire.pings("d")).toBe(0);
  });

  test("are sent with the reply to the peer's ping, so that both nodes wake up only once", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.settle();
    const asked = async (afterMs: number): Promise<number> => {
      await runtime.advance(afterMs);
      wire.ask(member("b"), asking(leaseMs));
      return wire.pings("b");
    };
    expect(await asked(0.4 * heartbeatMs)).toBe(1);
    expect(await asked(0.2 * heartbeatMs)).toBe(2);
    // This node's own heartbeat sends no extra ping.
    expect(await asked(0.6 * heartbeatMs)).toBe(3);
    await runtime.advance(heartbeatMs);
    expect(wire.pings("b")).toBe(4);
  });

  test("are sent only once per lease to members whose peer lease isn't needed", async () => {
    const members = [member("b"), member("c")];
    heartbeats.setMembers(self, members, new Set(["b"]));
    await runtime.advance(3 * leaseMs);
    expect([wire.pings("b"), wire.pings("c")]).toEqual([1 + 9, 1 + 3]);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    heartbeats.setMembers(self, members, new Set(["b", "c"]));
    expect(wire.pings("c")).toBe(2 + 3);
    await runtime.advance(3 * leaseMs);
    expect(wire.pings("c")).toBe(2 + 3 + 9);
  });

  test("are repeated every interval until a peer lease is granted, but only to partners", async () => {
    for (const id of ["b", "c"]) wire.answers.set(id, 0);
    heartbeats.setMembers(self, [member("b"), member("c")], new Set(["b"]));
    await runtime.advance(2 * intervalMs);
    expect([wire.pings("b"), wire.pings("c")]).toEqual([3, 1]);
    wire.answers.set("b", 1);
    await runtime.advance(intervalMs);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    // A new incarnation needs a new peer lease.
    heartbeats.revoke();
    await runtime.advance(intervalMs);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
  });

  test("are sent every interval to a non-partner with pending calls, so its failure is detected quickly", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")], new Set());
    await runtime.advance(leaseMs / 2);
    for (const id of ["b", "c"]) wire.answers.set(id, "held");
    wire.waiting.set("b", 1);
    await runtime.advance(noticedMs);
    expect(heartbeats.unreachable()).toEqual(["b"]);
    await runtime.advance(leaseMs);
    expect(heartbeats.unreachable()).toEqual(["b", "c"]);
  });

  test("aren't added for a member that keeps answering other calls", async () => {
    heartbeats.setMembers(self, [member("b")]);
    wire.waiting.set("b", 1);
    for (let i = 1; i <= leaseMs / intervalMs; i++) {
      wire.answered.set("b", i);
      await runtime.advance(intervalMs);
    }
    expect(wire.pings("b")).toBe(1 + leaseMs / heartbeatMs);
  });

  test("go to about one of many non-partners per heartbeat, and to all when one fails", async () => {
    const members = Array.from({ length: 40 }, (_, i) => member(`m${i}`));
    heartbeats.setMembers(self, members, new Set(["m0"]));
    await runtime.advance(5 * leaseMs);
    expect(wire.sent.length).toBeLessThan(members.length + (2 * 5 * leaseMs) / heartbeatMs);
    for (const { id } of members) wire.answers.set(id, "held");
    await runtime.advance(heartbeatMs + leaseMs / 4 + noticedMs);
    expect(heartbeats.unreachable()).toHaveLength(members.length);
  });

  test("continue to a member that stays in the map, and stop for one that is removed", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")]);
    heartbeats.setMembers(self, [member("b", "b1", { leaving: true })]);
    expect(wire.sent).toHaveLength(2);
    await runtime.advance(heartbeatMs);
    expect(wire.sent.slice(2).map(({ to }) => to.id)).toEqual(["b"]);
  });

  test("without an answer don't pile up", async () => {
    wire.answers.set("b", "held");
    heartbeats.setMembers(self, [member("b")]);
    await runtime.advance(100 * leaseMs);
    expect(wire.pings("b")).toBeLessThanOrEqual(8 * 101);
    expect(runtime.timers).toBeLessThanOrEqual(10);
  });

  test("end with stop", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.advance(intervalMs);
    heartbeats.stop();
    heartbeats.setMembers(self, [member("b"), member("c")]);
    await runtime.advance(leaseMs);
    expect(wire.sent).toHaveLength(1);
    expect(wire.ask(member("b"), asking(leaseMs))).toEqual([0]);
    wire.silence.beforeCalls();
    expect(runtime.timers).toBe(0);
  });
});

describe("a peer lease held by this node", () => {
  test("counts from before the ping was sent, not from the reply", async () => {
    wire.answers.set("b", "held");
    heartbeats.setMembers(self, [member("b")]);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
    runtime.stall(1_000);
    wire.release();
    heartbeats.setMembers(self, [member("b")]);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    runtime.stall(leaseMs - 1_000 - 1);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    runtime.stall(1);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
  });

  test("is renewed before it runs out, and runs out when answers end", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.advance(10 * leaseMs);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    wire.answers.set("b", "held");
    await runtime.advance(leaseMs);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
  });

  test("is neither extended nor revoked by a refusal, which still shows that the peer is reachable", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")]);
    await runtime.settle();
    wire.answers.set("b", 0);
    await runtime.advance(leaseMs - 1);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    await runtime.advance(1);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
    await runtime.advance(10 * leaseMs);
    expect(heartbeats.unreachable()).toEqual([]);
  });

  test("is tied to the grantor's incarnation", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.settle();
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    expect(heartbeats.holdsPeerLease(member("b", "b2"))).toBe(false);
    wire.answers.set("b", "held");
    heartbeats.setMembers(self, [member("b", "b2")]);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
    expect(heartbeats.holdsPeerLease(member("b", "b2"))).toBe(false);
    wire.release();
    expect(heartbeats.holdsPeerLease(member("b", "b2"))).toBe(true);
  });

  test("is tied to this node's incarnation, even if the reply is still in flight", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.settle();
    wire.answers.set("b", "held");
    await runtime.advance(intervalMs);
    heartbeats.revoke();
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
    wire.release();
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
    wire.answers.set("b", 1);
    await runtime.advance(intervalMs);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(true);
    heartbeats.setMembers(member("a", "a2"), [member("b")]);
    expect(heartbeats.holdsPeerLease(member("b"))).toBe(false);
  });
});

describe("a peer lease granted by this node", () => {
  const b = member("b");

  test("lasts the requested time plus clock drift, from when the request arrived", () => {
    expect(heartbeats.grantedUntilMs("b1")).toBe(Number.NEGATIVE_INFINITY);
    expect(wire.ask(b, asking(leaseMs))).toEqual([1]);
    expect(heartbeats.grantedUntilMs("b1")).toBe(runtime.nowMs + promiseMs);
    runtime.stall(100);
    expect(wire.ask(b, asking(1))).toEqual([1]);
    expect(heartbeats.grantedUntilMs("b1")).toBe(runtime.nowMs - 100 + promiseMs);
  });

  test("outlasts the holder's view of it, whatever the network delay", async () => {
    const answer = wire.ask(b, asking(leaseMs));
    expect(answer).toEqual([1]);
    expect(heartbeats.grantedUntilMs("b1")).toBeGreaterThan(runtime.nowMs + leaseMs);
  });

  test("is refused to an incarnation that isn't eligible", () => {
    mayGrant = ({ incarnation }) => incarnation === "b1";
    expect(wire.ask(member("b", "b0"), asking(leaseMs))).toEqual([0]);
    expect(heartbeats.grantedUntilMs("b0")).toBe(Number.NEGATIVE_INFINITY);
    expect(wire.ask(b, asking(leaseMs))).toEqual([1]);
  });

  test("is refused for a malformed request, or for more than ten minutes", () => {
    for (const payload of [Buffer.alloc(0), Buffer.alloc(3), Buffer.alloc(5), asking(600_001)]) {
      expect(wire.ask(b, payload)).toEqual([0]);
    }
    expect(wire.ask(b, asking(600_000))).toEqual([1]);
  });

  test("stays valid when this node becomes a new incarnation", () => {
    wire.ask(b, asking(leaseMs));
    heartbeats.revoke();
    heartbeats.setMembers(member("a", "a2"), []);
    expect(heartbeats.grantedUntilMs("b1")).toBe(runtime.nowMs + promiseMs);
  });

  test("is forgotten only after it has expired", async () => {
    wire.ask(b, asking(leaseMs));
    const untilMs = runtime.nowMs + promiseMs;
    await runtime.advance(promiseMs - 1);
    expect(heartbeats.grantedUntilMs("b1")).toBe(untilMs);
    await runtime.advance(1 + heartbeatMs);
    expect(heartbeats.grantedUntilMs("b1")).toBe(Number.NEGATIVE_INFINITY);
  });

  test("is refused to new holders while too many are outstanding", () => {
    const ask = (i: number): number[] => wire.ask(member("x", `x${i}`), asking(leaseMs));
    for (let i = 0; i < 4_096; i++) expect(ask(i)).toEqual([1]);
    expect(ask(4_096)).toEqual([0]);
    expect(ask(17)).toEqual([1]);
  });

  test("counts towards the latest expiry unless its holder is excepted", () => {
    expect(heartbeats.latestPeerLeaseMs(() => false)).toBe(Number.NEGATIVE_INFINITY);
    wire.ask(member("b"), asking(1_000));
    wire.ask(member("c"), asking(3_000));
    expect(heartbeats.latestPeerLeaseMs(() => false)).toBe(runtime.nowMs + 3_060);
    expect(heartbeats.latestPeerLeaseMs((incarnation) => incarnation === "c1")).toBe(runtime.nowMs + 1_020);
    expect(heartbeats.latestPeerLeaseMs(() => true)).toBe(Number.NEGATIVE_INFINITY);
  });
});

describe("a member", () => {
  test.each(["held", "PEER_REFUSED", "PEER_UNREACHABLE"] as const)(
    "becomes unreachable after half a lease of failed pings, and not before: %s",
    async (answer) => {
      heartbeats.setMembers(self, [member("b"), member("c")]);
      await runtime.advance(leaseMs);
      wire.fail("b", answer);
      await runtime.advance(leaseMs / 2);
      expect(heartbeats.unreachable()).toEqual([]);
      await runtime.advance(noticedMs - leaseMs / 2);
      expect(heartbeats.unreachable()).toEqual(["b"]);
      expect(changes).toEqual([["b"]]);
    },
  );

  test("becomes unreachable one heartbeat later if no calls to it are pending", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")]);
    await runtime.advance(leaseMs);
    expect(runtime.timers).toBe(1);
    wire.answers.set("b", "held");
    await runtime.advance(heartbeatMs + leaseMs / 2 - 1);
    expect(heartbeats.unreachable()).toEqual([]);
    await runtime.advance(noticedMs - leaseMs / 2);
    expect(heartbeats.unreachable()).toEqual(["b"]);
  });

  test("has unknown reachability until it first answers", async () => {
    wire.answers.set("b", "held");
    heartbeats.setMembers(self, [member("b"), member("c")]);
    await runtime.settle();
    expect(heartbeats.unreachable()).toEqual([]);
    expect(heartbeats.unknown()).toEqual(["b"]);
    wire.release();
    expect(heartbeats.unknown()).toEqual([]);
    wire.fail("b", "held");
    await runtime.advance(noticedMs);
    expect([heartbeats.unreachable(), heartbeats.unknown()]).toEqual([["b"], []]);
    expect(changes).toEqual([["b"]]);
  });

  test("becomes reachable again when any ping is answered, however late", async () => {
    heartbeats.setMembers(self, [member("b")]);
    await runtime.settle();
    wire.fail("b", "held");
    await runtime.advance(noticedMs);
    expect(heartbeats.unreachable()).toEqual(["b"]);
    wire.release();
    expect(heartbeats.unreachable()).toEqual([]);
    expect(changes).toEqual([["b"], []]);
  });

  test("stays reachable if its replies are late but keep arriving", async () => {
    wire.answers.set("b", "held");
    heartbeats.setMembers(self, [member("b")]);
    for (let i = 0; i < 20; i++) {
      await runtime.advance(3 * intervalMs);
      wire.release();
    }
    expect(changes).toEqual([]);
  });

  test("stays reachable if pings fail because this node is overloaded", async () => {
    wire.answers.set("b", "OVERLOADED");
    heartbeats.setMembers(self, [member("b")]);
    await runtime.advance(10 * leaseMs);
    expect(changes).toEqual([]);
  });

  test("stays reachable while this node stalls repeatedly", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")]);
    wire.answers.set("b", "held");
    for (let i = 0; i < 10; i++) {
      await runtime.advance(intervalMs);
      runtime.stall(2 * leaseMs);
      await runtime.advance(0); // Overdue timers run before pending input.
      wire.release();
    }
    expect(changes).toEqual([]);
    // A member that stays silent after the stalls is still detected.
    await runtime.advance(noticedMs + intervalMs);
    expect(heartbeats.unreachable()).toEqual(["b"]);
  });

  test("becomes unreachable only through silence since this node's last stall", async () => {
    heartbeats.setMembers(self, [member("b")]);
    wire.answers.set("b", "held");
    await runtime.advance(leaseMs / 2);
    runtime.stall(2 * leaseMs);
    await runtime.advance(leaseMs / 2 - intervalMs);
    expect(heartbeats.unreachable()).toEqual([]);
    await runtime.advance(noticedMs - leaseMs / 2 + 2 * intervalMs);
    expect(heartbeats.unreachable()).toEqual(["b"]);
  });

  test("accumulates unreachable time only while this node is running", async () => {
    heartbeats.setMembers(self, [member("b"), member("c")]);
    wire.fail("b", "held");
    await runtime.advance(noticedMs);
    expect(heartbeats.isUnreachableFor(member("b"), 0)).toBe(true);
    expect(heartbeats.isUnreachableFor(member("b"), leaseMs)).toBe(false);
    expect(heartbeats.isUnreachableFor(member("c"), 0)).toBe(false);
    runtime.stall(10 * leaseMs);
    await runtime.advance(intervalMs);
    expect(heartbeats.isUnreachableFor(member("b"), leaseMs)).toBe(false);
    await runtime.advance(leaseMs);
    expect(heartbeats.isUnreachableFor(member("b"), leaseMs)).toBe(true);
    expect(heartbeats.isUnreachableFor(member("b", "b2"), 0)).toBe(false);
  });

  test("is no longer listed as unreachable once it leaves or changes incarnation", async () => {
    heartbeats.setMembers(self, [member("b"), member("c"), member("d")]);
    for (const id of ["b", "c", "d"]) wire.fail(id, "PEER_UNREACHABLE");
    await runtime.advance(noticedMs);
    expect(heartbeats.unreachable()).toEqual(["b", "c", "d"]);
    heartbeats.setMembers(self, [member("d", "d2"), member("b")]);
    expect(heartbeats.unreachable()).toEqual(["b"]);
    expect(changes.at(-1)).toEqual(["b"]);
  });

  test("becomes unreachable within the same time with short heartbeats", async () => {
    const often = new Wire(runtime);
    const other = new PeerHeartbeats({
      runtime,
      log: silentLog,
      peers: often,
      leaseMs,
      heartbeatMs: 100,
      mayGrant: () => true,
    });
    often.answers.set("b", "held");
    other.setMembers(self, [member("b")]);
    await runtime.advance(noticedMs);
    expect(other.unreachable()).toEqual(["b"]);
    other.stop();
  });
});

describe("over real links", () => {
  const nodes: { peers: Peers; heartbeats: PeerHeartbeats; member: Member }[] = [];

  afterEach(async () => {
    for (const node of nodes.splice(0)) {
      node.heartbeats.stop();
      await close(node.peers);
    }
  });

  async function close(peers: Peers): Promise<void> {
    const closed = peers.close();
    await runtime.advance(1_000);
    await closed;
  }

  async function node(transport: MemoryTransport, id: string, incarnation = `${id}1`) {
    const peers = new Peers({
      runtime,
      transport,
      log: silentLog,
      clusterName: "p",
      self: { id, incarnation },
      secret: Buffer.alloc(32, 7),
    });
    const { port } = await peers.listen("h", 0);
    const made = {
      peers,
      member: member(id, incarnation, { port }),
      heartbeats: new PeerHeartbeats({
        runtime,
        log: silentLog,
        peers,
        leaseMs,
        heartbeatMs,
        mayGrant: () => true,
      }),
    };
    nodes.push(made);
    return made;
  }

  test("two nodes grant each other peer leases until one stops", async () => {
    const transport = new MemoryTransport(runtime);
    const a = await node(transport, "a");
    const b = await node(transport, "b");
    a.heartbeats.setMembers(a.member, [a.member, b.member]);
    b.heartbeats.setMembers(b.member, [a.member, b.member]);
    await runtime.advance(10 * leaseMs);
    expect(a.heartbeats.holdsPeerLease(b.member)).toBe(true);
    expect(b.heartbeats.holdsPeerLease(a.member)).toBe(true);
    expect(b.heartbeats.grantedUntilMs("a1")).toBeGreaterThan(runtime.nowMs);
    expect(a.heartbeats.unreachable()).toEqual([]);
    b.heartbeats.stop();
    await close(b.peers);
    await runtime.advance(leaseMs);
    expect(a.heartbeats.holdsPeerLease(b.member)).toBe(false);
    expect(a.heartbeats.unreachable()).toEqual(["b"]);
  });

  test("a new incarnation starts without peer leases, and then obtains its own", async () => {
    const transport = new MemoryTransport(runtime);
    const a = await node(transport, "a");
    const b = await node(transport, "b");
    a.heartbeats.setMembers(a.member, [b.member]);
    await runtime.advance(leaseMs);
    const promisedMs = b.heartbeats.grantedUntilMs("a1");
    a.heartbeats.revoke();
    a.peers.setSelf({ id: "a", incarnation: "a2" });
    expect(a.heartbeats.holdsPeerLease(b.member)).toBe(false);
    await runtime.advance(2 * intervalMs);
    expect(a.heartbeats.holdsPeerLease(b.member)).toBe(true);
    expect(b.heartbeats.grantedUntilMs("a1")).toBe(promisedMs);
    expect(b.heartbeats.grantedUntilMs("a2")).toBeGreaterThan(promisedMs);
  });
});
