import dns from "node:dns/promises";
import type { NetworkInterfaceInfo } from "node:os";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { Peers } from "../peers/peers.ts";
import { tcpTransport } from "../peers/tcp.ts";
import { silentLog } from "../telemetry/log.ts";
import { chooseHosts, requireReachable } from "./advertise.ts";

const at = (address: string): NetworkInterfaceInfo => {
  const common = { address, internal: false, netmask: "", mac: "00:00:00:00:00:00", cidr: null };
  return address.includes(":") ? { ...common, family: "IPv6", scopeid: 2 } : { ...common, family: "IPv4" };
};
const interfaces = {
  docker0: [at("172.17.0.1")],
  eth0: [at("192.0.2.7"), at("fe80::7"), at("2001:db8::7")],
  eth1: [at("192.0.2.8"), at("fe80::8")],
  eth2: [at("fe80::9")],
};
const nothing = { advertiseHost: "", peerHost: "" };

test.each([
  ["NATS on this machine", nothing, "127.0.0.1", "127.0.0.1", "127.0.0.1"],
  ["NATS on this machine, over IPv6", nothing, "::1", "::1", "::1"],
  [
    "remote NATS, and a bridge listed before the network interface",
    nothing,
    "192.0.2.7",
    "192.0.2.7",
    "0.0.0.0",
  ],
  ["NATS in a container of this machine", nothing, "172.17.0.1", "172.17.0.1", "0.0.0.0"],
  ["IPv6", nothing, "2001:db8::7", "2001:db8::7", "::"],
  ["IPv4 in IPv6", nothing, "::ffff:192.0.2.7", "192.0.2.7", "0.0.0.0"],
  ["a link-local address", nothing, "fe80::7%eth0", "2001:db8::7", "::"],
  ["a link-local address beside IPv4", nothing, "fe80::8%3", "192.0.2.8", "0.0.0.0"],
  ["a specific bind address", { ...nothing, peerHost: "10.0.0.1" }, "127.0.0.1", "10.0.0.1", "10.0.0.1"],
  ["a wildcard bind address", { ...nothing, peerHost: "0.0.0.0" }, "192.0.2.7", "192.0.2.7", "0.0.0.0"],
  ["advertised", { ...nothing, advertiseHost: "2001:db8::1" }, "127.0.0.1", "2001:db8::1", "::"],
])(
  "chooses the advertised and bind addresses: %s",
  async (_name, given, localHostForStore, advertiseHost, peerHost) => {
    expect(await chooseHosts(given, async () => localHostForStore, interfaces)).toEqual({
      advertiseHost,
      peerHost,
    });
  },
);

test.each([
  ["only IPv6 addresses", "::", [6, 6]],
  ["both kinds of address", "0.0.0.0", [6, 4]],
  ["no address", "0.0.0.0", undefined],
])("a node whose advertised name has %s listens on %s", async (_name, peerHost, families) => {
  const lookup = vi.spyOn(dns, "lookup").mockRejectedValue(new Error("ENOTFOUND"));
  onTestFinished(() => lookup.mockRestore());
  if (families) lookup.mockResolvedValue(families.map((family) => ({ family })) as never);
  const given = { ...nothing, advertiseHost: "app.internal" };
  expect(await chooseHosts(given, async () => "127.0.0.1", interfaces)).toEqual({ ...given, peerHost });
});

const { docker0, eth0 } = interfaces;

test.each([
  ["a local server", "127.0.0.1", "127.0.0.1", false, { eth0 }, "127.0.0.1"],
  ["a local pooler before a local server", "192.0.2.7", "192.0.2.7", false, { eth0 }, "127.0.0.1"],
  ["a container's published port", "172.17.0.1", "172.17.0.2", false, { docker0, eth0 }, "127.0.0.1"],
  ["a container in a local virtual machine", "192.168.65.1", "172.17.0.2", false, { eth0 }, "127.0.0.1"],
  [
    "a remote server that sees this machine",
    "::ffff:192.0.2.8",
    "192.0.2.99",
    false,
    interfaces,
    "192.0.2.8",
  ],
  ["a hosted server, from one network", "", "", true, { docker0, eth0 }, "192.0.2.7"],
  ["a hosted server, from IPv6 only", "", "", true, { eth0: eth0.slice(1) }, "2001:db8::7"],
  ["a hosted server, from two networks", "", "", true, interfaces, "127.0.0.1"],
])(
  "chooses the addresses when loopback leads to %s",
  async (_, clientHost, serverHost, isHosted, own, expected) => {
    const choose = (given: typeof nothing) =>
      chooseHosts(
        given,
        async () => "127.0.0.1",
        own,
        async () => ({ clientHost, serverHost, isHosted }),
      );
    const loopback = { advertiseHost: "127.0.0.1", peerHost: "127.0.0.1" };
    const outward = {
      advertiseHost: expected,
      peerHost: expected.includes(":") ? "::" : "0.0.0.0",
      isBehindProxy: true,
    };
    expect(await choose(nothing)).toEqual(expected === "127.0.0.1" ? loopback : outward);
    expect(await choose({ ...nothing, advertiseHost: "127.0.0.1" })).toEqual(loopback);
  },
);

test("a machine with only a link-local address requires --advertise", async () => {
  await expect(chooseHosts(nothing, async () => "fe80::9%eth2", interfaces)).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringMatching(/fe80::9%eth2.*--advertise/),
  });
});

const open: Peers[] = [];
afterEach(async () => {
  for (const peers of open.splice(0)) await peers.close();
});

async function listening(id: string): Promise<{ peers: Peers; host: string; port: number }> {
  const self = { id, incarnation: `${id}-1` };
  const peers = new Peers({
    runtime,
    transport: tcpTransport,
    log: silentLog,
    clusterName: "p",
    self,
    secret: Buffer.alloc(32),
  });
  open.push(peers);
  return { peers, ...(await peers.listen("127.0.0.1", 0)) };
}

test("a node that is advertised where it can't be reached is refused before it joins", async () => {
  const a = await listening("a");
  const b = await listening("b");
  const self = { id: "a", incarnation: "a-1", host: a.host, port: a.port };
  await requireReachable(a.peers, self, silentLog);
  await b.peers.close();
  const nobody = requireReachable(a.peers, { ...self, port: b.port }, silentLog);
  await expect(nobody).rejects.toMatchObject({
    code: "PORT_UNUSABLE",
    message: expect.stringMatching(/connection refused/),
  });
  const c = await listening("c");
  const another = requireReachable(a.peers, { ...self, port: c.port }, silentLog);
  await expect(another).rejects.toMatchObject({
    code: "PORT_UNUSABLE",
    message: expect.stringMatching(/another node/),
  });
});
