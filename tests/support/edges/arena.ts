/**
 * The harness for tests with hostile clients: three nodes with little memory, plus well-behaved bystander
 * clients. It checks that no process exits, no node is declared dead, no data is lost, no bystander waits
 * long, and no node exceeds its memory bound.
 */
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { rssOf } from "../clients/cache-load.ts";
import { Cluster, type LogLine, type NodeProcess, Program, settled } from "../processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../servers/nats.ts";

const maxMemoryMb = 256;
/** The default for this memory limit. */
const maxBuffersMb = 64;
/** The container size that `docs/operations/sizing.md` recommends. */
const rssMbMax = 1.1 * maxMemoryMb + maxBuffersMb + 200;
const ids = ["node-1", "node-2", "node-3"];
/** Log events that show that a node was harmed. */
const harms = new Set([
  "node-died",
  "fenced",
  "isolated",
  "partitions-lost",
  "partitions-orphaned",
  "defect",
]);
/** The default request deadline. The longest wait is printed; on an idle machine it is below 1 s. */
const waitMsMax = 5_000;
const sampleEveryMs = 50;
const bystanders = fileURLToPath(new URL("bystanders.mjs", import.meta.url));

interface BystanderReport {
  readonly operations: number;
  readonly longestMs: number;
  readonly errors: readonly string[];
  readonly lost: readonly string[];
  readonly lostCount: number;
}

export class Arena {
  readonly nats: NatsServer;
  readonly nodes: readonly NodeProcess[];
  readonly #cluster: Cluster;
  readonly #bystanders: Program;

  /** `launcher` is a prefix for each node's command line. */
  static async open(args: readonly string[] = [], launcher: readonly string[] = []): Promise<Arena> {
    const nats = await startNatsServer();
    const cluster = new Cluster(nats.url, [
      ...["--max-memory", `${maxMemoryMb}mb`, "--redis", "127.0.0.1:0", ...args],
    ]);
    try {
      const nodes = await Promise.all(ids.map((id) => cluster.spawn(id, { launcher }).serving()));
      await settled(nodes);
      const ports = nodes.map((node) => `${node.httpPort}:${redisPortOf(node)}`);
      const clients = cluster.add(new Program(ports, bystanders));
      await clients.until(
        () => clients.stdout.includes("\n") || undefined,
        "the entries are stored",
        120_000,
      );
      return new Arena(nats, cluster, nodes, clients);
    } catch (error) {
      await cluster.end();
      await nats.stop();
      throw error;
    }
  }

  private constructor(nats: NatsServer, cluster: Cluster, nodes: readonly NodeProcess[], clients: Program) {
    this.nats = nats;
    this.#cluster = cluster;
    this.nodes = nodes;
    this.#bystanders = clients;
  }

  async close(): Promise<void> {
    await this.#cluster.end();
    await this.nats.stop();
  }

  redisPort(node: NodeProcess): number {
    return redisPortOf(node);
  }

  /** Runs the attack, and fails if it harmed a node or a bystander. */
  async withstands(title: string, attack: () => Promise<void>): Promise<void> {
    const logged = this.nodes.map((node) => node.log.length);
    await this.#ask("begin");
    const rss = this.nodes.map(() => 0);
    const timer = setInterval(() => this.#measure(rss), sampleEveryMs);
    let failure: unknown;
    try {
      await attack();
    } catch (error) {
      failure = error;
    } finally {
      clearInterval(timer);
    }
    expect(this.nodes.filter((node) => !node.isRunning).map(({ id, stderr }) => ({ id, stderr }))).toEqual(
      [],
    );
    const seen = await this.#ask("end");
    const rssMb = rss.map((bytes) => Math.round(bytes / 1024 ** 2));
    console.log(
      `edges: ${title}: ${seen.operations} bystander operations, ${seen.errors.length} errors, ${seen.lostCount} lost, ` +
        `longest wait ${Math.round(seen.longestMs)} ms, RSS up to ${rssMb.join(", ")} MB of ${Math.round(rssMbMax)}`,
    );
    const harmed = this.nodes.flatMap((node, i) => node.log.slice(logged[i]).filter(isHarm));
    expect(harmed).toEqual([]);
    expect(seen.lost).toEqual([]);
    expect(seen.errors).toEqual([]);
    expect(seen.operations).toBeGreaterThan(0);
    if (failure !== undefined) throw failure;
    expect(seen.longestMs).toBeLessThan(waitMsMax);
    expect(Math.max(...rssMb)).toBeLessThan(rssMbMax);
  }

  #measure(rss: number[]): void {
    this.nodes.forEach((node, i) => {
      if (node.isRunning) rss[i] = Math.max(rss[i]!, rssOf(node));
    });
  }

  async #ask(command: "begin" | "end"): Promise<BystanderReport> {
    const clients = this.#bystanders;
    const before = clients.stdout.length;
    clients.send(command);
    const answer = await clients.until(
      () =>
        clients.stdout.endsWith("\n") && clients.stdout.length > before
          ? clients.stdout.slice(before)
          : undefined,
      `the bystander clients respond to "${command}"`,
      60_000,
    );
    return JSON.parse(answer) as BystanderReport;
  }
}

function isHarm({ event }: LogLine): boolean {
  return event !== undefined && harms.has(event);
}

function redisPortOf(node: NodeProcess): number {
  return Number(/:(\d+)$/.exec(String(node.events("serving")[0]?.redis))?.[1]);
}
