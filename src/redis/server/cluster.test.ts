import { connect, type Socket } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { systemRuntime } from "../../base/runtime.ts";
import {
  type Assignment,
  emptyMap,
  type Member,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { silentLog } from "../../telemetry/log.ts";
import { nodeIdOf, servedRanges } from "../cluster/cluster-map.ts";
import type { RingView } from "../cluster/ring-view.ts";
import { type RedisOptions, type RedisServer, startRedis } from "./server.ts";

const partitions = 4;

function member(id: string, redisCluster: string, dead: Member["dead"] = ""): Member {
  return {
    ...{ id, incarnation: `${id}-1`, host: "127.0.0.1", port: 1, http: "", zone: "" },
    ...{ leaving: false, dead, redisCluster },
  };
}

/** A partition map with these owners, in partition order. */
function mapOf(owners: readonly string[], members: readonly Member[]): PartitionMap {
  const empty = emptyMap(owners.length);
  const assignments = owners.map(
    (owner, i): Assignment => ({ ...empty.assignments[i]!, owner, term: 1, ownershipEpoch: 1 }),
  );
  return { ...empty, epoch: 7, members, assignments };
}

const here = member("a", "10.0.0.1:6379");
const there = member("b", "[fd00::1]:6380");
const stableMap = mapOf(["a", "b", "a", "a"], [here, there]);

/** This node, `a`, owns the first key, and `b` owns the second. */
const mine = keyOf(0);
const theirs = keyOf(1);

function keyOf(partition: number, but = ""): string {
  for (let i = 0; ; i++) {
    const key = `k${i}`;
    if (key !== but && partitionOf(slotOf(Buffer.from(key)), partitions) === partition) return key;
  }
}

interface Asked {
  readonly map?: PartitionMap;
  /** Connect to the plain port instead of the cluster port. */
  readonly plain?: boolean;
  /** Start the server without a cluster port. */
  readonly alone?: boolean;
}

const opened: { readonly servers: RedisServer[]; readonly sockets: Socket[] } = { servers: [], sockets: [] };

afterEach(async () => {
  for (const socket of opened.sockets.splice(0)) socket.destroy();
  await Promise.all(opened.servers.splice(0).map((server) => server.close()));
});

/** Sends the lines on one connection, and returns everything received until it closes. */
async function ask(
  lines: readonly string[],
  { map = stableMap, plain = false, alone = false }: Asked = {},
): Promise<string> {
  const partitionFor = (key: Buffer): number => partitionOf(slotOf(key), partitions);
  const ring = {
    nodeId: "a",
    map,
    partitionFor,
    serves: (partition: number) => map.assignments[partition]!.owner === "a",
    on: () => undefined,
  };
  const server = await startRedis({
    ...{ host: "127.0.0.1", port: 0, service: new StoreService(systemRuntime, "a") },
    ...(!alone && { cluster: { host: "127.0.0.1", port: 0 } }),
    ...{ ring: () => ring as unknown as RingView, log: silentLog, runtime: systemRuntime },
  });
  opened.servers.push(server);
  const socket = connect({ port: plain || alone ? server.port : server.cluster!.port, host: "127.0.0.1" });
  opened.sockets.push(socket);
  socket.write(`${lines.join("\r\n")}\r\nQUIT\r\n`);
  let text = "";
  for await (const chunk of socket.setEncoding("latin1")) text += chunk as string;
  return text.replace(/\+OK\r\n$/, "");
}

const moved = `-MOVED ${slotOf(Buffer.from(theirs))} fd00::1:6380\r\n`;
const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;

describe("the plain port", () => {
  test.each([
    ...["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "CLUSTER INFO", "CLUSTER MYID", "INFO"],
    ...["READONLY", "READWRITE", "ASKING", "HELLO 3", "CLIENT SETNAME ioredis-cluster(refresher)"],
  ])("serves keys of any owner, even after %s", async (line) => {
    const text = await ask([line, `SET ${theirs} 1`, `GET ${theirs}`], { plain: true });
    expect(text).toMatch(/\+OK\r\n\$1\r\n1\r\n$/);
  });

  test("refuses cluster commands if there is no cluster port", async () => {
    const disabled = "-ERR This instance has cluster support disabled\r\n";
    const lines = ["CLUSTER SLOTS", "CLUSTER INFO", "READONLY", `GET ${theirs}`];
    expect(await ask(lines, { alone: true })).toBe(`${disabled.repeat(3)}$-1\r\n`);
  });

  test("reports `cluster_state:ok`, by which RedisInsight detects a cluster, only to cluster clients", async () => {
    const plain = await ask(["CLUSTER INFO"], { plain: true });
    expect(plain).toMatch(/^\$\d+\r\ncluster_slots_assigned:16384\r\n/);
    expect(plain).not.toContain("cluster_state");
    expect(await ask(["CLUSTER SLOTS", "CLUSTER INFO"], { plain: true })).toContain("cluster_state:ok");
    expect(await ask(["READONLY", "RESET", "CLUSTER INFO"], { plain: true })).not.toContain("cluster_state");
  });

  test("refuses cluster commands from RedisInsight, which asks a preconfigured server for CLUSTER NODES", async () => {
    const lines = ["CLIENT SETNAME redisinsight-browser-1", "CLUSTER NODES"];
    const refusal = "+OK\r\n-ERR This instance has cluster support disabled\r\n";
    expect(await ask(lines, { plain: true })).toBe(refusal);
    expect(await ask(lines)).toContain("myself,master");
  });

  test("reports cluster_enabled:0, unlike the cluster port", async () => {
    expect(await ask(["INFO cluster"], { plain: true })).toContain("cluster_enabled:0");
    expect(await ask(["INFO cluster"])).toContain("cluster_enabled:1");
  });
});

describe("the cluster port", () => {
  const crossed = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";

  test("replies with MOVED and CROSSSLOT like a Redis Cluster node", async () => {
    const lines = [`SET ${mine} 1`, `GET ${mine}`, `SET ${theirs} 1 EX 5`, `MGET ${mine} ${theirs}`];
    expect(await ask([...lines, `DEL {${theirs}}1 {${theirs}}2`, "PING"])).toBe(
      `+OK\r\n${bulk("1")}${moved}${crossed}${moved}+PONG\r\n`,
    );
  });

  test("still redirects after RESET", async () => {
    expect(await ask(["RESET", `GET ${theirs}`])).toBe(`+RESET\r\n${moved}`);
  });

  test("refuses a transaction across slots, even if this node owns them all", async () => {
    const lines = ["MULTI", `GET ${mine}`, `GET ${keyOf(0, mine)}`, "EXEC", "EXEC"];
    expect(await ask(lines)).toBe(`+OK\r\n+QUEUED\r\n+QUEUED\r\n${crossed}-ERR EXEC without MULTI\r\n`);
  });

  test("treats the incoming owner as the master as soon as a move is planned", async () => {
    const towards = (incoming: string): PartitionMap => ({
      ...stableMap,
      assignments: stableMap.assignments.map((assignment) => ({ ...assignment, incoming })),
    });
    expect(await ask([`GET ${mine}`], { map: towards("b") })).toMatch(/^-MOVED \d+ fd00::1:6380\r\n$/);
    expect(await ask([`GET ${theirs}`], { map: towards("a") })).toBe("$-1\r\n");
  });

  test("makes another member the master if the owner has no cluster port, is dead or is not assigned yet", async () => {
    for (const owner of [member("b", ""), member("b", "10.0.0.2:1", "gone"), undefined]) {
      const map = mapOf(["a", owner?.id ?? "", "a", "a"], owner === undefined ? [here] : [here, owner]);
      expect(await ask([`GET ${theirs}`], { map })).toBe("$-1\r\n");
      expect(servedRanges(map)).toEqual([{ first: 0, last: 16_383, master: here }]);
    }
  });

  test("replies with CLUSTERDOWN for a slot without a master", async () => {
    const map = mapOf(["c", "c", "c", "c"], [member("c", "")]);
    expect(await ask([`GET ${theirs}`], { map })).toBe("-CLUSTERDOWN Hash slot not served\r\n");
  });
});

describe("the cluster topology", () => {
  const [a, b] = [nodeIdOf("a"), nodeIdOf("b")];

  test("is reported by CLUSTER SLOTS", async () => {
    const node = (host: string, port: number, id: string): string =>
      `*4\r\n${bulk(host)}:${port}\r\n${bulk(id)}*0\r\n`;
    const [nodeA, nodeB] = [node("10.0.0.1", 6379, a), node("fd00::1", 6380, b)];
    expect(await ask(["CLUSTER SLOTS"])).toBe(
      `*3\r\n*3\r\n:0\r\n:4095\r\n${nodeA}*3\r\n:4096\r\n:8191\r\n${nodeB}*3\r\n:8192\r\n:16383\r\n${nodeA}`,
    );
  });

  test("is reported by CLUSTER NODES", async () => {
    const text =
      `${a} 10.0.0.1:6379@16379 myself,master - 0 0 7 connected 0-4095 8192-16383\n` +
      `${b} fd00::1:6380@16380 master - 0 0 7 connected 4096-8191\n`;
    expect(await ask(["CLUSTER NODES"])).toBe(bulk(text));
  });

  test("is reported by CLUSTER SHARDS and CLUSTER INFO", async () => {
    const shards = await ask(["CLUSTER SHARDS"]);
    expect(shards).toContain(`${bulk("slots")}*4\r\n:0\r\n:4095\r\n:8192\r\n:16383\r\n${bulk("nodes")}`);
    expect(shards).toContain(`${bulk("slots")}*2\r\n:4096\r\n:8191\r\n${bulk("nodes")}`);
    expect(await ask(["CLUSTER INFO"])).toContain("cluster_state:ok\r\ncluster_slots_assigned:16384\r\n");
    const map = mapOf(["", "", "", ""], []);
    expect(await ask(["CLUSTER INFO"], { map })).toContain(
      "cluster_state:fail\r\ncluster_slots_assigned:0\r\n",
    );
  });

  test("omits a leaving node as soon as its slots are reassigned", async () => {
    const leaving = { ...there, leaving: true };
    const assignment = stableMap.assignments[1]!;
    const before = { ...stableMap, members: [here, leaving] };
    const planned = {
      ...before,
      assignments: stableMap.assignments.with(1, { ...assignment, incoming: "a" }),
    };
    for (const line of ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"]) {
      expect(await ask([line], { map: before })).toContain(b);
      expect(await ask([line], { map: planned })).not.toContain(b);
    }
  });

  test("is the same on the plain port and the cluster port", async () => {
    for (const line of ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"]) {
      expect(await ask([line], { plain: true })).toBe(await ask([line]));
    }
  });

  test("covers every slot once, whatever the number of partitions", () => {
    const map = mapOf(["a", "b", "a", "c", "a"], [here, there, member("c", "10.0.0.3:1", "silent")]);
    const covered = servedRanges(map).flatMap(({ first, last }) => [first, last]);
    expect(covered).toEqual([0, 3276, 3277, 6553, 6554, 9830, 9831, 13107, 13108, 16383]);
  });

  test("commands reject an invalid slot or key count", async () => {
    expect(await ask(["CLUSTER COUNTKEYSINSLOT 16384", "CLUSTER GETKEYSINSLOT 0 -1"])).toBe(
      "-ERR Invalid slot\r\n-ERR Invalid slot or number of keys\r\n",
    );
  });
});

describe("binding the cluster port", () => {
  const options = {
    ...{ host: "127.0.0.1", port: 0, service: new StoreService(systemRuntime, "a"), ring: () => undefined },
    ...{ log: silentLog, runtime: systemRuntime },
  };
  const start = async (more: Partial<RedisOptions>): Promise<RedisServer> => {
    const server = await startRedis({ ...options, ...more });
    opened.servers.push(server);
    return server;
  };

  test("fails if the configured port is in use, and releases the main port", async () => {
    const first = await start({ cluster: { host: "127.0.0.1", port: 0 } });
    const { port } = first.cluster!;
    const second = await start({});
    await second.close();
    const taken = start({ port: second.port, cluster: { host: "127.0.0.1", port } });
    await expect(taken).rejects.toMatchObject({ code: "PORT_UNUSABLE" });
    expect((await start({ port: second.port })).cluster).toBeUndefined();
  });

  test("defaults to the main port plus 10,000, or to any free port if that is in use", async () => {
    for (;;) {
      const first = await start({ cluster: { host: "127.0.0.1", port: 0 } });
      const port = first.cluster!.port - 10_000;
      // Another process may be using this port.
      const second = await start({ port, cluster: { host: "127.0.0.1" } }).catch(() => undefined);
      if (second === undefined) continue;
      expect(second.cluster!.port).not.toBe(first.cluster!.port);
      await Promise.all([first.close(), second.close()]);
      const third = await start({ port, cluster: { host: "127.0.0.1" } });
      expect(third.cluster!.port).toBe(port + 10_000);
      return;
    }
  });
});
