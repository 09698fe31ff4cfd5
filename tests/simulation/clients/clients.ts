/**
 * Concurrent clients that use every node through the Redis protocol and the library, and record a history of
 * requests and results.
 */

import { History } from "../checks/history.ts";
import type { Operation } from "../checks/linearizability.ts";
import type { Cluster } from "../cluster.ts";
import type { Random } from "../random.ts";
import { Client } from "./client.ts";
import { Keys, Values } from "./keys.ts";
import { RequestGenerator, single } from "./request-generator.ts";

/** The probability that a client idles for a while. */
const napChance = 0.05;
const libraryDefault = 0.3;
const burstsDefault = 0.05;
const napMs = [200, 1_500] as const;
/** Keeps timestamps distinct even when many events share one simulated time. */
const instantMs = 1e-6;

export interface Failure {
  readonly client: string;
  readonly node: string;
  readonly partitions: readonly number[];
  readonly what: string;
  readonly why: string;
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface ClientsOptions {
  readonly cluster: Cluster;
  readonly keyCount: number;
  /** See `RequestGeneratorOptions`. */
  readonly appends: number;
  readonly hashes: boolean;
  readonly longValues: number;
  readonly shortTtls: number;
  readonly invalidations: number;
  /** The share of calls that use the library. Default: 0.3. */
  readonly library?: number | undefined;
  /** The probability of several requests on one key without waiting; absent: 0.05. */
  readonly bursts?: number | undefined;
  failed(failure: Failure): void;
}

export class Clients {
  readonly library: number;
  readonly bursts: number;
  readonly cluster: Cluster;
  readonly keys: Keys;
  readonly values = new Values();
  readonly history: History;
  failures = 0;
  longestWaitMs = 0;
  /** The number of requests in flight. */
  open = 0;
  /** A multiplier for every client's think time. */
  slowness = 1;
  readonly #options: ClientsOptions;
  #stopped = false;
  #momentMs = 0;

  constructor(options: ClientsOptions) {
    this.#options = options;
    this.cluster = options.cluster;
    this.library = options.library ?? libraryDefault;
    this.bursts = options.bursts ?? burstsDefault;
    this.keys = new Keys(options.keyCount, this.cluster.partitions, options.hashes);
    this.history = new History(this.keys, this.values);
  }

  get operations(): readonly Operation[] {
    return this.history.operations;
  }

  /** A strictly increasing timestamp, close to the simulated time. */
  moment(): number {
    this.#momentMs = Math.max(this.cluster.sim.nowMs, this.#momentMs + instantMs);
    return this.#momentMs;
  }

  /**
   * Adds a client that repeatedly waits for a think time, sends to a random node and waits for the replies.
   */
  add(name: string, thinkMsMax: number): void {
    const { sim } = this.cluster;
    const random = sim.random.fork();
    const client = this.#client(name, random);
    const next = (): void => {
      const thinkMs = random.chance(napChance) ? random.between(...napMs) : random.between(0.1, thinkMsMax);
      sim.schedule(thinkMs * this.slowness, () => {
        if (this.#stopped) return;
        const { clientNodes, up } = this.cluster;
        const open = [...up, ...clientNodes.filter(({ state }) => state === "up")];
        if (open.length === 0) next();
        else client.ask(random.pick(open), next);
      });
    };
    next();
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Reads every key through every node that is up. */
  readAll(): void {
    const random = this.cluster.sim.random.fork();
    for (const node of this.cluster.up) {
      const asks = this.keys.all.map((on) => single({ on, kind: "get" }, this.values));
      this.#client(`final-${node.id}`, random).send(node, asks);
    }
  }

  failed(failure: Failure): void {
    const { client, node, what, why } = failure;
    this.cluster.sim.trace(node, `failed ${what} of ${client}: ${why}`);
    this.failures++;
    this.#options.failed(failure);
  }

  #client(name: string, random: Random): Client {
    const { appends, longValues, shortTtls, invalidations } = this.#options;
    const asks = new RequestGenerator(
      { keys: this.keys, values: this.values, appends, longValues, shortTtls, invalidations },
      name,
      random,
    );
    return new Client(name, this, asks, random);
  }
}
