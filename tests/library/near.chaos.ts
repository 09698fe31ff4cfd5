/**
 * Applications with near caches overwrite keys that the others have read, while processes join, hang and die
 * and the network is partitioned. No read may be stale.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import type { Role } from "../../src/config/config.ts";
import {
  checkLinearizability,
  describeOperation,
  describeVerdict,
  type Operation,
} from "../simulation/checks/linearizability.ts";
import { Network, whyNoNetwork } from "../support/chaos/network.ts";
import { pause } from "../support/chaos/stage.ts";
import { Program } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";

const script = fileURLToPath(new URL("near-child.mjs", import.meta.url));
const title = "near caches while processes join, hang and die, and the network is cut";
const keys = 24;
const startMsMax = 30_000;

class Application extends Program {
  readonly id: string;

  constructor(entryPoint: string, id: string, role: Role, nats: string, network: Network | undefined) {
    const host = network?.address(machineOf(id));
    const options = {
      node: id,
      coordination: nats,
      partitions: 16,
      backups: 1,
      ...(entryPoint === "createCache" && { near: { maxMemory: "1mb" } }),
      role,
      ...(host !== undefined && { peerHost: host, advertiseHost: host }),
    };
    super([JSON.stringify(options), String(keys), entryPoint], script, network?.launcher(machineOf(id)));
    this.id = id;
  }

  async ready(): Promise<this> {
    await this.until(
      () => (this.stdout.includes('["ready"]') ? true : undefined),
      `${this.id} is ready`,
      startMsMax,
    );
    return this;
  }

  /** Waits until a write that has not begun yet is acknowledged. */
  async nextWrite(): Promise<void> {
    const nowMs = Number(process.hrtime.bigint()) / 1e6;
    const isNext = ({ kind, invokedAt, completedAt }: Operation): boolean =>
      kind === "set" && invokedAt > nowMs && completedAt !== undefined;
    await this.until(() => this.read().operations.find(isNext), `${this.id} writes`, startMsMax);
  }

  /** Parses the operations that the process has reported so far. */
  read(): { operations: Operation[]; near: number; errors: string[] } {
    const operations = new Map<string, Operation>();
    const errors: string[] = [];
    let near = 0;
    const lines = this.stdout.slice(0, this.stdout.lastIndexOf("\n")).split("\n");
    for (const line of lines) {
      const [what, id, key, ...rest] = JSON.parse(line) as [string, string, string, ...unknown[]];
      const call = { client: this.id, key };
      if (what === "begin") {
        const [value, invokedAt] = rest as [string, number];
        operations.set(id, { ...call, invokedAt, completedAt: undefined, kind: "set", value });
      } else if (what === "end") {
        const [kind, value, invokedAt, completedAt, isNear] = rest as [
          string,
          string | null,
          number,
          number,
          boolean,
        ];
        if (isNear) near++;
        const times = { ...call, invokedAt, completedAt };
        operations.set(
          id,
          kind === "set"
            ? { ...times, kind, value: value! }
            : { ...times, kind: "get", result: value ?? undefined },
        );
      } else if (what === "failed" && id !== "CLOSED") errors.push(`${this.id}: ${id} ${key}`);
    }
    return { operations: [...operations.values()], near, errors };
  }
}

/** Processes that come and go share three machines. */
function machineOf(id: string): string {
  return `m${(Number(id.slice(1)) - 1) % 3}`;
}

/** Writes the nodes' logs and the history, whose times are on the same clock. */
function saveLogs(all: readonly Application[], history: readonly Operation[]): void {
  const folder = fileURLToPath(new URL(`../../.artefacts/chaos/near-${process.pid}`, import.meta.url));
  mkdirSync(folder, { recursive: true });
  writeFileSync(
    join(folder, "nodes.log"),
    all
      .flatMap(({ stderr }) => stderr.split("\n"))
      .sort()
      .join("\n"),
  );
  writeFileSync(join(folder, "history.log"), history.map(describeOperation).sort().join("\n"));
  console.log(`chaos: ${title}: the logs are in ${folder}`);
}

const runs = [
  { entryPoint: "createCache", lastsMs: 60_000, kinds: ["hang", "cut", "kill", "join"] },
  { entryPoint: "sharedCache", lastsMs: 45_000, kinds: ["hang", "kill the thread", "kill", "join", "cut"] },
];

test.each(runs)(`${title}: $entryPoint`, async ({ entryPoint, lastsMs, kinds }) => {
  const why = whyNoNetwork();
  const network = why === undefined ? new Network(["nats", "m0", "m1", "m2"]) : undefined;
  const nats = await startNatsServer(
    network && { host: network.address("nats"), port: 4222, launcher: network.launcher("nats") },
  );
  const all: Application[] = [];
  const start = async (role: Role = "member"): Promise<Application> => {
    const application = new Application(entryPoint, `n${all.length + 1}`, role, nats.url, network);
    all.push(application);
    return await application.ready();
  };
  try {
    let running: Application[] = await Promise.all([start(), start(), start()]);
    let client = await start("client");
    const untilMs = performance.now() + lastsMs;
    for (let round = 0; performance.now() < untilMs; round++) {
      await pause(3_000);
      const victim = running[round % running.length]!;
      const other = running[(round + 1) % running.length]!;
      const kind = kinds[round % kinds.length];
      client.signal(round % 2 === 0 ? "SIGKILL" : "SIGTERM");
      client = await start("client");
      if (kind === "hang") {
        victim.signal("SIGSTOP");
        // Longer than a near-cache lease but shorter than a member lease. Every other pause is longer than
        // both.
        await pause(round % (2 * kinds.length) === 0 ? 1_000 : 5_000);
        victim.signal("SIGCONT");
      } else if (kind === "cut" && network !== undefined) {
        const [from, to] = [machineOf(victim.id), machineOf(other.id)];
        if (from === to) continue;
        network.cut(from, to);
        await pause(1_500);
        network.heal(from, to);
      } else if (kind === "kill the thread") victim.send(kind);
      else if (kind === "kill") {
        victim.signal("SIGKILL");
        await victim.exited;
        running = [...running.filter((one) => one !== victim), await start()];
      } else {
        running.push(await start());
        victim.signal("SIGTERM");
        running = running.filter((one) => one !== victim);
      }
    }
    await pause(3_000);
    // A node that rejoined only after the others had stopped would find the cluster empty.
    await Promise.all(running.map((one) => one.nextWrite()));
    for (const one of [...running, client]) one.signal("SIGTERM");
    await Promise.all(all.map(({ exited }) => exited));
    const seen = all.map((application) => application.read());
    const history = seen.flatMap(({ operations }) => operations);
    const near = seen.reduce((sum, one) => sum + one.near, 0);
    const errors = seen.flatMap((one) => one.errors);
    const verdict = checkLinearizability(history);
    console.log(
      `chaos: ${title}: ${entryPoint}: ${history.length} operations, ${near} of them answered by near caches, ${errors.length} errors, ${describeVerdict(verdict)}`,
    );
    if (!verdict.ok) saveLogs(all, history);
    expect(describeVerdict(verdict)).toBe("linearizable");
    // Operations may fail in a process that hangs past their deadline.
    expect(errors.filter((error) => !/DEADLINE_EXCEEDED|LINK_LOST/.test(error))).toEqual([]);
    expect(near).toBeGreaterThan(history.length / 4);
  } finally {
    for (const one of all) if (one.isRunning) one.signal("SIGKILL");
    await nats.stop();
    network?.remove();
  }
});
