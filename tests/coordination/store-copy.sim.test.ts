/** Nodes on a copy of the coordination store have the original's secret and addresses. */
import { expect, test } from "vitest";
import { Peers } from "../../src/peers/peers.ts";
import { encodeRecord } from "../../src/ring/membership/member-record.ts";
import { detachStore } from "../../src/ring/recovery/detach.ts";
import { askIfLeased } from "../../src/ring/recovery/last-map-wire.ts";
import { PeerKind } from "../../src/ring/rpc/peer-kinds.ts";
import { encodeCall } from "../../src/ring/rpc/rpc.ts";
import type { SimStore } from "../simulation/fakes/sim-store.ts";
import { type AppOptions, Fleet } from "../simulation/fleet.ts";

const ids = ["p1", "p2", "p3", "p4"];
const secretOf = (store: SimStore): string =>
  JSON.parse(Buffer.from(store.peek("cache-platform-ring", "settings")!).toString()).secret;

function detach(fleet: Fleet, store: SimStore) {
  const { coordination, clusterName, runtime } = fleet.operator(store);
  return fleet.sim.settle(detachStore(coordination, clusterName, runtime), 30_000);
}

test.each<[string, string, AppOptions]>([
  ["a member", "s1", {}],
  ["a client", "s1", { role: "client" }],
  ["a member with the id of one of the original's", "p1", { host: "s1" }],
])("%s on a copy of the store is refused, and the original is undisturbed", async (_, id, options) => {
  const fleet = new Fleet();
  const production = await fleet.found(ids);
  const { epoch } = production[0]!.node!.ring.map;
  const staging = fleet.start(id, { ...options, store: fleet.store.copy() });
  await fleet.until(() => staging.errors.length === 3);
  for (const error of staging.errors) {
    expect(error).toMatchObject({ code: "COORDINATION_REFUSED" });
    expect(error.message).toMatch(
      /looks like a copy of a running cluster.*`ringcache detach --platform cache-platform --nats simulation`/,
    );
  }
  expect(await fleet.read(production[1]!)).toEqual(["kept"]);
  expect(production[0]!.node!.ring.map.epoch).toBe(epoch);
});

test.each([0, 992, 1_000, 2_000, 3_000])(
  "detach gives the copy its own cluster and secret, %i ms after its nodes began retrying",
  async (ms) => {
    const fleet = new Fleet();
    const production = await fleet.found(ids);
    const store = fleet.store.copy();
    const staging = [fleet.start("s1", { store }), fleet.start("p1", { store, host: "s2" })];
    await fleet.wait(ms);
    await detach(fleet, store);
    await fleet.settled(staging);
    expect(await fleet.read(staging[0]!)).toEqual([undefined]);
    await fleet.write(staging[1]!, "staging");
    expect(await fleet.read(production[0]!)).toEqual(["kept"]);
    expect(secretOf(store)).not.toBe(secretOf(fleet.store));
    expect(staging[0]!.node!.ring.map.history!.id).not.toBe(production[0]!.node!.ring.map.history!.id);
  },
);

test("detach refuses the store of a running cluster", async () => {
  const fleet = new Fleet();
  await fleet.found(["p1"]);
  const secret = secretOf(fleet.store);
  await expect(detach(fleet, fleet.store)).rejects.toThrow("members are running on this store: p1");
  expect(secretOf(fleet.store)).toBe(secret);
});

test("detach refuses the store of a cluster whose members are paused", async () => {
  const fleet = new Fleet();
  for (const { process } of await fleet.found(ids)) process.pause();
  await expect(detach(fleet, fleet.store)).rejects.toThrow("members are running on this store");
});

test.each([1, 2, 3])(
  "detaching the original by mistake during a store outage loses no entries (seed %i)",
  async (seed) => {
    const fleet = new Fleet(seed);
    const production = await fleet.found(ids);
    await fleet.outage(production, () => detach(fleet, fleet.store));
    await fleet.wait(10_000);
    await fleet.settled(production);
    await fleet.settled([...production, fleet.start("p5")]);
    expect(await fleet.read(production[0]!)).toEqual(["kept"]);
  },
);

test("members that started on a copy while the original was out of reach name the command later", async () => {
  const fleet = new Fleet();
  await fleet.found(ids);
  fleet.network.partition(ids, ["s1", "s2"]);
  const store = fleet.store.copy();
  const staging = ["s1", "s2"].map((id) => fleet.start(id, { store }));
  await fleet.wait(15_000);
  fleet.network.heal();
  await fleet.wait(10_000);
  for (const { node } of staging)
    expect(node!.status().warnings[0]).toMatch(
      /looks like a copy.*stop its nodes and run `ringcache detach /,
    );
});

test("a client that started on a copy while the original was out of reach gets no data later", async () => {
  const fleet = new Fleet();
  const production = await fleet.found(ids);
  fleet.network.partition(ids, ["s1"]);
  const staging = fleet.start("s1", { role: "client", store: fleet.store.copy() });
  await fleet.until(() => staging.cache !== undefined);
  fleet.network.heal();
  await expect(fleet.write(staging, "staging")).rejects.toThrow();
  await expect(fleet.read(staging)).rejects.toThrow();
  expect(await fleet.read(production[0]!)).toEqual(["kept"]);
  expect(production[0]!.events.filter((event) => event === "peer-unknown")).toHaveLength(1);
});

/** A member, and bare links to it from a process that has the secret but no record. */
async function unknownPeer() {
  const fleet = new Fleet();
  const [member] = await fleet.found(["p1"]);
  const { options } = fleet.prepare("s1");
  const self = { id: "s1", incarnation: "0123456789abcdef" };
  const secret = Buffer.from(secretOf(fleet.store), "hex");
  const peers = new Peers({ ...options, clusterName: "cache-platform", self, secret });
  const address = member!.node!.ring.map.members[0]!;
  const calls: unknown[] = [];
  member!.node!.ring.handle("note", (payload) => void calls.push(payload));
  const ask = (kind: number, payload: Uint8Array) => peers.requestPromise(address, kind, payload, 10_000);
  const register = () =>
    fleet.store
      .open("cache-platform-members", {})
      .create("s1", encodeRecord({ ...address, ...self, port: 0, role: "client", dead: false, beat: 1 }));
  return { fleet, member: member!, peers, address, calls, ask, register };
}

test("an unknown peer gets no reply to any kind of request, except those that give it nothing", async () => {
  const { fleet, member, peers, address, calls, ask } = await unknownPeer();
  const { peerLease, lastMap, ...guarded } = PeerKind;
  for (const kind of Object.values(guarded))
    await expect(fleet.sim.settle(ask(kind, encodeCall("note", 1)), 20_000)).rejects.toMatchObject({
      code: "LINK_LOST",
    });
  expect(calls).toEqual([]);
  expect(member.events).not.toContain("link-closed");
  expect((await fleet.sim.settle(ask(peerLease, Buffer.of(0, 0, 1, 0)), 1_000))[0]).toBe(0);
  expect(await fleet.sim.settle(askIfLeased(peers, address, 1_000), 2_000)).toBe(true);
  // A member without its store would give a known peer its map.
  member.coordination.cutOff();
  await fleet.wait(100);
  expect(
    await fleet.sim.settle(ask(lastMap, Buffer.from('{"generation":"","epoch":0}')), 1_000),
  ).toHaveLength(2);
});

test("requests that arrive before the peer's record are served in order", async () => {
  const { fleet, calls, ask, register } = await unknownPeer();
  const replies = [];
  for (let i = 0; i < 60; i++) {
    if (i === 30) register();
    replies.push(ask(PeerKind.rpc, encodeCall("note", i)));
    await fleet.wait(3);
  }
  await fleet.sim.settle(Promise.all(replies), 5_000);
  expect(calls).toEqual(replies.map((_, i) => i));
});

test("a member rereads the store for a peer that its watch has missed", async () => {
  const { fleet, calls, ask, register } = await unknownPeer();
  fleet.store.open("cache-platform-members", {}).listeners.clear();
  register();
  await fleet.sim.settle(ask(PeerKind.rpc, encodeCall("note", 1)), 5_000);
  expect(calls).toEqual([1]);
});

test("known members and clients reconnect and keep working during a store outage", async () => {
  const fleet = new Fleet();
  const production = await fleet.found(ids);
  const client = fleet.start("c1", { role: "client" });
  await fleet.wait(1_000);
  fleet.store.stop();
  await fleet.wait(10_000);
  for (const a of [...ids, "c1"]) for (const b of ids) fleet.network.reset(a, b);
  await fleet.write(client, "new");
  for (const app of production) expect(await fleet.read(app)).toEqual(["new"]);
});

test("a fenced node routes operations before it has registered again", async () => {
  const fleet = new Fleet();
  const fenced = (await fleet.found(ids))[3]!;
  fleet.network.partition(["p4"], ids.slice(0, 3));
  await fleet.until(() => fenced.events.includes("fenced"));
  fleet.network.heal();
  expect(await fleet.read(fenced)).toEqual(["kept"]);
  expect(fleet.store.peek("cache-platform-members", "p4")).toBeUndefined();
});
