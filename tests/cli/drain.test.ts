/** `ringcache drain`, `rebalance` and `recover` against real nodes, and what `POST /drain` refuses. */
import { networkInterfaces } from "node:os";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../support/processes/node-process.ts";
import { PseudoTerminal } from "../support/processes/pseudo-terminal.ts";
import type { NatsServer } from "../support/servers/nats.ts";
import { startNatsServer } from "../support/servers/nats.ts";

// These tests start many processes, which is slow on a busy machine.
vi.setConfig({ testTimeout: 120_000 });

let nats: NatsServer;
let cluster: Cluster;

beforeAll(async () => {
  nats = await startNatsServer();
});
afterAll(async () => nats.stop());

async function ringcache(
  ...args: string[]
): Promise<{ code: number | null; stdout: string; stderr: string }> {
  const program = cluster.add(new Program(args));
  const { code } = await program.exited;
  return { code, stdout: program.stdout, stderr: program.stderr };
}

const urlOf = (node: NodeProcess): string => `http://127.0.0.1:${node.httpPort}`;

describe("a cluster of three", () => {
  let nodes: NodeProcess[];
  const keys = Array.from({ length: 300 }, (_, i) => `key:${i}`);

  beforeAll(async () => {
    cluster = new Cluster(nats.url, ["-platform", "draining"]);
    nodes = await Promise.all(["node-1", "node-2", "node-3"].map((node) => cluster.start(node)));
    await settled(nodes);
    for (const key of keys) await nodes[0]!.http.set(key, `value of ${key}`);
  });
  afterAll(() => cluster.end());

  test("POST /drain refuses proxied requests and requests from web pages", async () => {
    for (const header of ["X-Forwarded-For", "Origin", "Forwarded", "X-Real-IP", "Via"]) {
      const answer = await fetch(`${urlOf(nodes[0]!)}/drain`, { method: "POST", headers: { [header]: "x" } });
      expect(answer.status).toBe(403);
      const { error } = (await answer.json()) as { error: { code: string } };
      // A proxied request counts as remote, so a node without users refuses it.
      expect(error.code).toBe(header === "Origin" ? "FORBIDDEN" : "PROTECTED");
    }
    expect((await fetch(`${urlOf(nodes[0]!)}/drain`)).status).toBe(405);
    expect((await nodes[0]!.status()).members.some(({ leaving }) => leaving)).toBe(false);
  });

  test("rebalance waits until the cluster is stable, through any node", async () => {
    for (const node of nodes) {
      expect(await ringcache("rebalance", "--url", urlOf(node))).toEqual({
        code: 0,
        stdout: "Balanced and fully replicated: 64 partitions on 3 nodes.\n",
        stderr: "",
      });
    }
  });

  test("drain hands everything over without client errors, and the node exits with code 0", async () => {
    const [one, two, three] = nodes as [NodeProcess, NodeProcess, NodeProcess];
    const drained = ringcache("drain", "--url", urlOf(two));
    let asked = 0;
    let over = false;
    void drained.then(() => {
      over = true;
    });
    while (!over) {
      const key = keys[asked++ % keys.length]!;
      expect((await one.http.get(key)).body).toMatchObject({ value: `value of ${key}` });
    }
    const { code, stdout, stderr } = await drained;
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout: expect.stringMatching(/^node-2 has left: \d+ partitions and replicas handed over in .*\.\n$/),
    });
    expect(stderr).toContain("partitions and replicas handed over");
    expect(stderr).not.toContain("\x1b");
    expect(await two.exited).toEqual({ code: 0, signal: null });
    expect(two.events("stopping")[0]).toMatchObject({ by: "drain" });
    expect(two.events("drain-incomplete")).toEqual([]);
    await settled([one, three]);
    for (const key of keys) {
      expect((await three.http.get(key)).body).toMatchObject({ value: `value of ${key}` });
    }
    const left = `No node can be reached at ${urlOf(two)}: the connection is refused.`;
    expect(await ringcache("drain", "--url", urlOf(two))).toEqual({
      code: 1,
      stdout: "",
      stderr: `ringcache: ${left}\n`,
    });
  });

  test("a supervisor's SIGTERM during a drain doesn't cut it short", async () => {
    const four = await cluster.start("node-4");
    await settled([nodes[0]!, nodes[2]!, four]);
    const answer = await fetch(`${urlOf(four)}/drain`, { method: "POST" });
    expect([answer.status, await answer.json()]).toEqual([
      202,
      {
        ...{ draining: true, node: "node-4", drain_timeout_ms: 60_000 },
        ...{ partitions: expect.any(Number), backups: expect.any(Number) },
      },
    ]);
    four.signal("SIGTERM");
    expect(await four.exited).toEqual({ code: 0, signal: null });
    expect(four.events("killed")).toEqual([]);
  });

  test("on a terminal, drain shows one progress line and erases it at the end", async () => {
    const five = await cluster.start("node-5");
    await settled([nodes[0]!, nodes[2]!, five]);
    const terminal = cluster.add(new PseudoTerminal(["drain", "--url", urlOf(five)], 100, 30));
    await terminal.exited;
    const [before = "", after = ""] = terminal.stdout.split("node-5 has left: ");
    expect(before).toMatch(/\d+\/\d+ partitions and replicas handed over/);
    // After the line with the terminal's name, all progress is on a single line.
    expect(before.slice(before.indexOf("tty=")).trimEnd().split("\n")).toHaveLength(2);
    expect(before.endsWith("\r\x1b[K")).toBe(true);
    expect(after).toMatch(/^\d+ partitions and replicas handed over in .*\.\r+\nexit=0/);
  });

  test("draining the last node reports that its entries are gone", async () => {
    const [one, , three] = nodes as [NodeProcess, NodeProcess, NodeProcess];
    expect((await ringcache("drain", "--url", urlOf(three))).code).toBe(0);
    expect(await ringcache("drain", "--url", urlOf(one))).toMatchObject({
      code: 0,
      stdout: "node-1 has left: it was the last node, so its entries are gone.\n",
    });
  });
});

describe("permissions and timeouts", () => {
  beforeAll(() => {
    cluster = new Cluster(nats.url, ["-platform", "who-may", "--insecure"]);
  });
  afterAll(() => cluster.end());

  test("drain is accepted only from loopback, unless --drain-from is anywhere or nowhere", async () => {
    const external = Object.values(networkInterfaces())
      .flatMap((list) => list ?? [])
      .find(({ family, internal }) => family === "IPv4" && !internal);
    if (external === undefined) throw new Error("this test needs an external IPv4 address");
    const at = { http: "0.0.0.0:0" };
    const usual = await cluster.start("usual", at);
    const open = await cluster.start("open", { ...at, args: ["--drain-from", "anywhere"] });
    const shut = await cluster.start("shut", { ...at, args: ["--drain-from", "nowhere"] });
    await settled([usual, open, shut]);
    const drain = (node: NodeProcess, host: string) =>
      ringcache("drain", "--url", `http://${host}:${node.httpPort}`);
    expect(await drain(usual, external.address)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/must come from a loopback address.*\(FORBIDDEN\)\n$/),
    });
    expect(await drain(shut, "127.0.0.1")).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/--drain-from nowhere.*\(FORBIDDEN\)\n$/),
    });
    expect((await drain(open, external.address)).code).toBe(0);
    expect(await open.exited).toEqual({ code: 0, signal: null });
  });

  test("a rebalance that times out names the remaining work and exits with code 1", async () => {
    const stuck = new Cluster(nats.url, ["-platform", "stuck", "--lease", "5m"]);
    // `a` is the coordinator. Together with `observer`, it can admit `c` while `b` is paused.
    const a = await stuck.start("a");
    const b = await stuck.start("b");
    const observer = await stuck.start("observer");
    await settled([a, b, observer]);
    b.signal("SIGSTOP");
    // `c` needs partitions and replicas from the paused node.
    const c = await stuck.spawn("c").serving();
    await eventually(
      () => c.status(),
      (status) => status.unsettled_partitions > 0,
      "partitions wait for the stopped node",
    );
    const { code, stdout, stderr } = await ringcache("rebalance", "--url", urlOf(c), "--timeout", "1500ms");
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(stderr).toMatch(
      /ringcache: Not done within 1\.5 s: partitions: \d+ .*\. Rebalancing continues in the background\.\n$/,
    );
    await stuck.end();
  });
});

test("recover --accept-loss restarts partitions empty after all nodes died and were replaced under new ids", async () => {
  cluster = new Cluster(nats.url, ["-platform", "forgetting", "--lease", "1s", "--heartbeat", "200ms"]);
  try {
    const old = await Promise.all(["old-1", "old-2"].map((node) => cluster.start(node)));
    await settled(old);
    await Promise.all(old.map((node) => node.kill()));
    const [one, two] = await Promise.all(["new-1", "new-2"].map((node) => cluster.start(node)));
    const nodes = [one!, two!];
    const reported = await Promise.any(nodes.map((node) => node.logged("partitions-orphaned")));
    expect(reported.msg).toContain("`ringcache recover --accept-loss`");
    const recover = (...args: string[]) => ringcache("recover", ...args, "--url", urlOf(one!));
    expect(await recover("--accept-loss", "new-2")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("(NODE_ALIVE)"),
    });
    expect(await recover("--accept-loss", "nobody")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("(NODE_UNKNOWN)"),
    });
    expect(await recover()).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/^64 partitions are unavailable, waiting for old-1 and old-2\./),
    });
    expect((await recover("--accept-loss", "old-1")).stdout).toBe("The cluster no longer waits for old-1.\n");
    await settled(nodes);
    for (const node of nodes) expect((await node.http.set(`by ${node.id}`, "value")).status).toBe(200);
    expect(await recover()).toMatchObject({ code: 0, stdout: "No partitions are waiting for a node.\n" });
  } finally {
    await cluster.end();
  }
});

test("one node of `ringcache dev` can be drained while the others keep serving", async () => {
  const dev = new Program(["dev", "--http", "127.0.0.1:0", "--redis", "off"]);
  try {
    const urls = await dev.until(
      () => {
        const found = [...dev.stdout.matchAll(/^ {2}node-\d {2}(http:\S+)$/gm)].map((match) => match[1]!);
        return found.length === 3 ? found : undefined;
      },
      "the addresses are printed",
      20_000,
    );
    const [first, second] = urls as [string, string];
    await fetch(`${first}/set`, { method: "POST", body: JSON.stringify({ key: "k", value: "v" }) });
    const drained = new Program(["drain", "--url", second]);
    expect(await drained.exited).toEqual({ code: 0, signal: null });
    expect(drained.stdout).toMatch(/^node-2 has left: \d+ partitions and replicas handed over/);
    expect(dev.isRunning).toBe(true);
    expect(await (await fetch(`${first}/get?key=k`)).json()).toMatchObject({ value: "v" });
    dev.signal("SIGTERM");
    expect(await dev.exited).toEqual({ code: 0, signal: null });
  } finally {
    if (dev.isRunning) await dev.kill();
  }
});

test("while NATS is unresponsive, drain times out and reports what is left to hand over", async () => {
  const server = await startNatsServer();
  cluster = new Cluster(server.url, ["-platform", "away", "--drain-timeout", "1s"]);
  try {
    const [one, two] = await Promise.all(["node-1", "node-2"].map((node) => cluster.start(node)));
    await settled([one!, two!]);
    await server.pause();
    const { code, stdout, stderr } = await ringcache("drain", "--url", urlOf(two!), "--timeout", "2s");
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(stderr).toMatch(
      /ringcache: node-2 has not left within 2\.0 s: \d+ partitions and replicas left to hand over\. The drain continues in the background\.\n$/,
    );
    server.resume();
    // The node's --drain-timeout has expired, but it still exits by itself.
    expect((await two!.exited).signal).toBeNull();
  } finally {
    server.resume();
    await cluster.end();
    await server.stop();
  }
});

test("drain exits with code 1 if the node is killed during the handover", async () => {
  cluster = new Cluster(nats.url, ["-platform", "killed-draining", "--lease", "5m"]);
  try {
    const [one, two] = await Promise.all(["node-1", "node-2"].map((node) => cluster.start(node)));
    await settled([one!, two!]);
    // Pause the receiving node first, so that nothing can be handed over.
    one!.signal("SIGSTOP");
    const draining = cluster.add(new Program(["drain", "--url", urlOf(two!)]));
    await two!.logged("stopping");
    await two!.kill();
    one!.signal("SIGCONT");
    expect((await draining.exited).code).toBe(1);
    expect(draining.stdout).toBe("");
    expect(draining.stderr).toMatch(/node-2 exited before completing the handover: \d+ .*\n$/);
  } finally {
    await cluster.end();
  }
});
