/** Delays established loopback connections, by routing their packets through `delay-relay.py`. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { networkInterfaces } from "node:os";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { percentile } from "../support/compare.mjs";

/** Each way. Waking the relay, for the packet and for its timeout, adds 0.05 to 0.15 ms, depending on the machine. */
const holdMs = 0.1;
const device = "delay";
const echoPauseMs = 50;
const relayFile = fileURLToPath(new URL("delay-relay.py", import.meta.url));

/** @param {string[]} commands */
const ip = (commands) => execFileSync("ip", ["-batch", "-"], { input: commands.join("\n") });

/** Restarts this process in a new network namespace, so that the host's routes never change. Returns only in there. */
export function enterNamespace() {
  // Only a new namespace has no address at all.
  if (Object.keys(networkInterfaces()).length === 0) {
    // The rule for local addresses must come after those of `withDelay`.
    ip(["link set lo up", "rule add pref 3 lookup local", "rule del pref 0"]);
    return;
  }
  const unshare = ["unshare", "--map-root-user", "--net"];
  const probe = spawnSync("env", [...unshare, "sh", "-ec", "ip tuntap add mode tun; ss -V; python3 -V"]);
  if (probe.status !== 0)
    throw new Error(
      `--delay needs Linux with user namespaces and TUN, iproute2 and python3. ${probe.stderr ?? ""}`,
    );
  process.execve(
    "/usr/bin/env",
    ["env", ...unshare, process.execPath, ...process.argv.slice(1)],
    process.env,
  );
}

/**
 * Delays all connections except those to `exemptPorts` while `measure` runs, and adds the round trip of an echo to its
 * figures. Rejects if another connection has sent data past the relay.
 *
 * @type {(exemptPorts: number[], measure: () => Promise<import("./rounds.mjs").Figures>) => Promise<import("./rounds.mjs").Figures>}
 */
export async function withDelay(exemptPorts, measure) {
  const relay = spawn("python3", [relayFile, device, String(holdMs)], { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface(relay.stdout)[Symbol.asyncIterator]();
  const rules = [
    ...exemptPorts.flatMap((port) => ["sport", "dport"].map((end) => `pref 1 ${end} ${port} lookup local`)),
    "pref 2 iif lo lookup 1",
  ];
  try {
    if ((await lines.next()).done) throw new Error("the delay relay didn't start");
    // The kernel otherwise drops loopback addresses on any other device.
    for (const setting of ["route_localnet", "accept_local"])
      writeFileSync(`/proc/sys/net/ipv4/conf/${device}/${setting}`, "1");
    ip([
      `link set ${device} addrgenmode none`,
      `link set ${device} mtu 65535 up`,
      `route add default dev ${device} src 127.0.0.1 table 1`,
      ...rules.map((rule) => `rule add ${rule}`),
    ]);
    const fromMs = performance.now();
    const measuring = measure();
    const [figures, echoesMs] = await Promise.all([measuring, echoDuring(measuring)]);
    const links = linksActiveSince(fromMs).filter(
      (ports) => !ports.some((port) => exemptPorts.includes(port)),
    );
    ip(rules.map((rule) => `rule del ${rule}`));
    relay.stdin.end();
    const relayed = JSON.parse((await lines.next()).value);
    const bypassing = links.filter((ports) => !relayed.includes(ports.join(" ")));
    if (links.length === 0 || bypassing.length > 0 || percentile(echoesMs, 0) < 2 * holdMs)
      throw new Error(`a link bypassed the delay; ports: ${JSON.stringify(bypassing)}`);
    return { ...figures, echoP50Ms: percentile(echoesMs, 0.5), echoP99Ms: percentile(echoesMs, 0.99) };
  } finally {
    relay.stdin.end();
  }
}

/**
 * The local and remote port of each TCP socket that has sent data since `fromMs`.
 *
 * @type {(fromMs: number) => number[][]}
 */
function linksActiveSince(fromMs) {
  const elapsedMs = performance.now() - fromMs;
  const sockets = execFileSync("ss", ["-HOnti", "state", "established"], { encoding: "latin1" });
  return [...sockets.matchAll(/:(\d+) +\S+:(\d+) (.*)/g)]
    .filter(([, , , details]) => Number(/lastsnd:(\d+)/.exec(details)?.[1] ?? 0) < elapsedMs)
    .map(([, local, remote]) => [Number(local), Number(remote)]);
}

/**
 * Resolves with the round trips of one byte while `work` is pending, in milliseconds.
 *
 * @type {(work: Promise<unknown>) => Promise<number[]>}
 */
export async function echoDuring(work) {
  const ended = Promise.allSettled([work]);
  const server = createServer({ noDelay: true }, (socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect({ host: "127.0.0.1", port: server.address().port, noDelay: true });
  await once(client, "connect");
  const roundTripsMs = [];
  do {
    const fromMs = performance.now();
    client.write("x");
    await once(client, "data");
    roundTripsMs.push(performance.now() - fromMs);
  } while (!(await Promise.race([ended, sleep(echoPauseMs)])));
  client.end();
  server.close();
  return roundTripsMs;
}
