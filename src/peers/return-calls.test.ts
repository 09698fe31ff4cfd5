import { afterEach, expect, test } from "vitest";
import { until } from "../../tests/support/recorder.ts";
import { systemRuntime } from "../base/runtime.ts";
import { silentLog } from "../telemetry/log.ts";
import type { PeerAddress, PeerIdentity } from "./messages.ts";
import { Peers, type PeersOptions } from "./peers.ts";
import { tcpTransport } from "./tcp.ts";

const [echo, silent] = [1, 2];
const open: Peers[] = [];
const payload = Buffer.from("hello");

afterEach(async () => {
  await Promise.all(open.splice(0).map((peers) => peers.close()));
});

function make(self: PeerIdentity, options: Partial<PeersOptions> = {}): Peers {
  const secret = Buffer.alloc(32, 1);
  const world = { runtime: systemRuntime, transport: tcpTransport, log: silentLog };
  const peers = new Peers({ ...world, clusterName: "p", self, secret, ...options });
  peers.handle(echo, (request) => request.reply(request.payload));
  peers.handle(silent, () => {});
  open.push(peers);
  return peers;
}

/** Between members, the ids decide which connection carries calls. With a client there is only one connection. */
async function memberAndClient(memberId: string, options: Partial<PeersOptions> = {}) {
  const member = make({ id: memberId, incarnation: "m1" }, options);
  const self = { id: "client", incarnation: "c1" };
  const client = make(self);
  const { host, port } = await member.listen("127.0.0.1", 0);
  const address: PeerAddress = { id: memberId, incarnation: "m1", host, port };
  return { member, client, address, nowhere: { ...self, host: "", port: 0 } };
}

test.each(["a", "z"])("member %s calls a client over the connection that the client dialed", async (id) => {
  const { member, client, address, nowhere } = await memberAndClient(id);
  await expect(member.requestPromise(nowhere, echo, payload, 1_000)).rejects.toMatchObject({
    ...{ code: "PEER_UNREACHABLE", outcome: "none" },
  });
  client.retain([address]);
  await until(() => client.stats().linksUp === 1, "the client is connected");
  await client.requestPromise(address, echo, payload, 1_000);
  const answers = Array.from({ length: 100 }, () => [
    member.requestPromise(nowhere, echo, payload, 5_000),
    client.requestPromise(address, echo, payload, 5_000),
  ]);
  expect(new Set((await Promise.all(answers.flat())).map(String))).toEqual(new Set(["hello"]));
  await expect(member.requestPromise(nowhere, silent, payload, 50)).rejects.toMatchObject({
    ...{ code: "DEADLINE_EXCEEDED", outcome: "unknown" },
  });
  const lost = expect(member.requestPromise(nowhere, silent, payload, 60_000)).rejects.toMatchObject({
    ...{ code: "LINK_LOST", outcome: "unknown" },
  });
  await member.requestPromise(nowhere, echo, payload, 5_000);
  const closed = new Promise((resolve) => member.onLink((peer, event) => resolve([peer, event])));
  await client.close();
  await lost;
  expect(await closed).toEqual([nowhere, "closed"]);
  await expect(member.requestPromise(nowhere, echo, payload, 1_000)).rejects.toMatchObject({
    code: "PEER_UNREACHABLE",
  });
  expect(await member.probe(nowhere, 1_000)).toBe("silent");
});

test("calls go over the client's new connection once it has one", async () => {
  const { member, client, address, nowhere } = await memberAndClient("m");
  client.retain([address]);
  await until(() => client.stats().linksUp === 1, "the client is connected");
  await client.requestPromise(address, echo, payload, 1_000);
  await member.requestPromise(nowhere, echo, payload, 1_000);
  client.giveUp(address);
  await client.requestPromise(address, echo, payload, 5_000);
  expect(String(await member.requestPromise(nowhere, echo, payload, 1_000))).toBe("hello");
});

test("calls to a client that answers none are bounded, and its connection is closed", async () => {
  const { member, client, address, nowhere } = await memberAndClient("m", { inFlightCallsMax: 4 });
  await client.requestPromise(address, echo, payload, 1_000);
  const late = Array.from({ length: 4 }, () => member.requestPromise(nowhere, silent, payload, 20));
  for (const { status } of await Promise.allSettled(late)) expect(status).toBe("rejected");
  await expect(member.requestPromise(nowhere, echo, payload, 1_000)).rejects.toMatchObject({
    code: "OVERLOADED",
  });
  await until(() => member.stats().linksAccepted === 0, "its connection is closed");
});
