/**
 * Measures the memory per entry of stock Redis, memcached and Olric servers, populated over their own
 * protocols.
 */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { findProgram } from "../../scripts/programs.mjs";
import { freePort, startProgram } from "./processes.mjs";

const readyMsMax = 10_000;
const settleMsMax = 60_000;
const chunkEntries = 2_000;

/**
 * For each program: how to read its version, its arguments, how to write an entry without waiting for the
 * reply, and how to request and parse the entry count. A server listens on `socket` in its folder, or on a
 * port if it doesn't support Unix sockets.
 */
const servers = {
  "redis-server": {
    version: ["--version", /v=(\S+)/],
    args: (folder) => [
      ...["--save", "", "--appendonly", "no"],
      ...["--port", "0", "--unixsocket", `${folder}/socket`],
    ],
    before: "CLIENT REPLY OFF\r\n",
    set: (key, value) => `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${value.length}\r\n${value}\r\n`,
    after: "CLIENT REPLY ON\r\nDBSIZE\r\n",
    count: (answers) => /:(\d+)\r\n/.exec(answers)?.[1],
  },
  memcached: {
    version: ["-V", /(\d+\.\d+\.\d+)/],
    // memcached refuses to run as root without `-u root`.
    args: (folder) => [
      ...["-s", `${folder}/socket`, "-m", "65536"],
      ...(process.getuid() === 0 ? ["-u", "root"] : []),
    ],
    before: "",
    set: (key, value) => `set ${key} 0 0 ${value.length} noreply\r\n${value}\r\n`,
    after: "stats\r\n",
    count: (answers) => /STAT curr_items (\d+)\r\n/.exec(answers)?.[1],
  },
  "olric-server": {
    version: ["--version", /version (\S+)/],
    usesPort: true,
    args: (folder, port) => {
      const file = `${folder}/olric.yaml`;
      writeFileSync(file, olricSettings(port));
      return ["--config", file];
    },
    before: "",
    set: (key, value) =>
      `*4\r\n$6\r\nDM.PUT\r\n$1\r\nd\r\n$${key.length}\r\n${key}\r\n$${value.length}\r\n${value}\r\n`,
    after: "*1\r\n$4\r\nPING\r\n",
    // Olric reports no entry count, but it acknowledges every write.
    count: (answers) => (answers.endsWith("PONG\r\n") ? answers.split("+OK\r\n").length - 1 : undefined),
  },
};

/** The settings from Olric's bundled configuration file, with free ports. */
function olricSettings(port) {
  return `server:
  bindAddr: 127.0.0.1
  bindPort: ${port}
  keepAlivePeriod: 300s
  bootstrapTimeout: 5s
  partitionCount: 271
  replicaCount: 1
  writeQuorum: 1
  readQuorum: 1
  memberCountQuorum: 1
  routingTablePushInterval: 1m
client:
  dialTimeout: 5s
  readTimeout: 3s
  writeTimeout: 3s
logging:
  verbosity: 1
  level: ERROR
  output: stderr
memberlist:
  environment: local
  bindAddr: 127.0.0.1
  bindPort: 0
  joinRetryInterval: 1ms
  maxJoinAttempts: 1
dmaps:
  engine:
    name: kvstore
    config:
      tableSize: 524288
`;
}

export const serverNames = Object.keys(servers);

/** The version of that server, or undefined if it isn't installed. */
export function versionOf(name) {
  const [flag, pattern] = servers[name].version;
  const { stdout, stderr } = spawnSync(findProgram(name) ?? name, [flag], { encoding: "latin1" });
  return pattern.exec(`${stdout}${stderr}`)?.[1];
}

/** By how many bytes the server's memory grows as it takes the entries `keyOf(0)` to `keyOf(entries - 1)`, all with that value. */
export async function growthOf(name, entries, keyOf, value) {
  const { args, usesPort = false, before, set, after, count } = servers[name];
  const port = usesPort ? await freePort() : undefined;
  const program = startProgram(findProgram(name), (folder) => args(folder, port));
  try {
    const socket = await connected(port ?? `${program.folder}/socket`, program);
    // Read from the start: a server that acknowledges every write stalls if its replies aren't consumed.
    const answers = [];
    socket.on("data", (chunk) => answers.push(chunk));
    const emptyBytes = rssOf(program.pid);
    const text = value.toString("latin1");
    socket.write(before);
    for (let from = 0; from < entries; from += chunkEntries) {
      let chunk = "";
      const to = Math.min(from + chunkEntries, entries);
      for (let i = from; i < to; i++) chunk += set(keyOf(i).toString("latin1"), text);
      if (!socket.write(chunk, "latin1")) await new Promise((resolve) => socket.once("drain", resolve));
    }
    socket.write(after);
    const stored = await answered(socket, () => count(Buffer.concat(answers).toString("latin1")));
    if (stored !== entries) throw new Error(`${name} has ${stored} of ${entries} entries`);
    const bytes = await settled(program.pid);
    socket.destroy();
    return bytes - emptyBytes;
  } finally {
    program.stop();
  }
}

async function connected(at, program) {
  const giveUpAt = performance.now() + readyMsMax;
  for (;;) {
    const socket = connect(at);
    const failure = await new Promise((resolve) => {
      socket.once("connect", () => resolve(undefined));
      socket.once("error", resolve);
    });
    if (failure === undefined) return socket;
    if (program.failure() !== undefined || performance.now() > giveUpAt) {
      throw new Error(`${program.name} didn't start: ${program.failure() ?? failure.message}`);
    }
    await sleep(20);
  }
}

/**
 * Waits until `find` returns a result. It may have to scan a lot of input, so it is called only when the
 * socket is briefly idle.
 */
async function answered(socket, find) {
  for (let before = -1; ; before = socket.bytesRead) {
    const found = before === socket.bytesRead ? find() : undefined;
    if (found !== undefined) return Number(found);
    if (socket.destroyed) throw new Error("the server closed the connection");
    await sleep(100);
  }
}

/**
 * Returns the RSS once it stops shrinking. Servers free their old hash tables incrementally after a resize.
 */
async function settled(pid) {
  const giveUpAt = performance.now() + settleMsMax;
  let bytes = rssOf(pid);
  for (let same = 0; same < 4 && performance.now() < giveUpAt;) {
    await sleep(500);
    const now = rssOf(pid);
    same = now < bytes * 0.999 ? 0 : same + 1;
    bytes = Math.min(bytes, now);
  }
  return bytes;
}

function rssOf(pid) {
  return Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "latin1"))[1]) * 1024;
}
