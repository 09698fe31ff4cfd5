/**
 * Clients that continuously write, read and delete a few keys through every node's HTTP server, and record
 * the history.
 */
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";
import type { Operation } from "../../simulation/checks/linearizability.ts";
import { HttpClient, type JsonAnswer } from "../clients/http-client.ts";
import type { NodeProcess } from "../processes/node-process.ts";

/** Longer than any deadline in a node, so a response that takes longer will never arrive. */
const answerMsMax = 30_000;
/** The pause after an error, so that a server that fails fast isn't flooded. */
const errorPauseMs = 50;
/** Clients wake up together at this interval. A burst of requests costs a node far less than the same number one by one. */
const tickMs = 25;

/**
 * - `open`: clients expect every request to succeed.
 * - `leaving`: the node is shutting down gracefully. Clients move to other nodes and still expect success.
 * - `failing`: clients stay, and errors are tolerated.
 * - `dead`: clients move to other nodes, and errors are tolerated.
 */
export type EndpointState = "open" | "leaving" | "failing" | "dead";

/** One node's HTTP server, with the clients' keep-alive connections to it. */
export class Endpoint {
  readonly id: string;
  /** Requests without a response. */
  pending = 0;
  #node: NodeProcess;
  #http: HttpClient;
  #state: EndpointState = "open";
  #openSinceMs = Number.NEGATIVE_INFINITY;

  constructor(node: NodeProcess) {
    this.id = node.id;
    this.#node = node;
    this.#http = clientOf(node);
  }

  get node(): NodeProcess {
    return this.#node;
  }

  get http(): HttpClient {
    return this.#http;
  }

  get state(): EndpointState {
    return this.#state;
  }

  set state(state: EndpointState) {
    if (state === "open" && this.#state !== "open") this.#openSinceMs = performance.now();
    this.#state = state;
  }

  /** Reconnects after the node has restarted as a new process. */
  reopen(node: NodeProcess): void {
    this.#http.close();
    this.#node = node;
    this.#http = clientOf(node);
    this.state = "open";
  }

  /** Takes the endpoint out of rotation if its node may have closed the connections. Returns whether it can be used. */
  async checkHealth(): Promise<boolean> {
    const http = this.#http;
    if (this.#state !== "open" || !this.#node.isTerminating || (await http.isUsable())) return true;
    if (this.#state === "open" && this.#http === http) this.#state = "leaving";
    return false;
  }

  /** Whether to tolerate a failure, now, of an operation that began at `invokedAt`. */
  excuses(invokedAt: number): boolean {
    if (this.#state === "failing" || this.#state === "dead") return true;
    return invokedAt < this.#openSinceMs;
  }
}

function clientOf(node: NodeProcess): HttpClient {
  return new HttpClient(node.httpPort, 256, node.httpHost);
}

export interface LoadOptions {
  readonly partitions: number;
  /** The history assumes that the keys don't exist yet, so each load on a cluster needs its own prefix. */
  readonly keyPrefix: string;
  /** Keys in each partition. */
  readonly keysPerPartition: number;
  /** Clients per key, each connected to a different node. */
  readonly clientsPerKey: number;
  /** How long a client thinks between its operations, on average. */
  readonly thinkMs: number;
}

type Kind = "get" | "set" | "delete";

export class Load {
  readonly history: Operation[] = [];
  /** Failures at healthy nodes. */
  readonly errors: string[] = [];
  /** Tolerated failures at nodes that were killed, paused or cut off. */
  readonly excused: string[] = [];
  /** Tolerated 503 responses to operations that began before {@link timeoutsAllowedUntilMs}. */
  readonly late: string[] = [];
  /** Operations that begin before this time may exceed their deadline on any node. */
  timeoutsAllowedUntilMs = Number.NEGATIVE_INFINITY;
  operations = 0;
  /** By partition, when its operations were acknowledged. */
  readonly acknowledged = new Map<number, number[]>();
  readonly endpoints: readonly Endpoint[];
  readonly #options: LoadOptions;
  readonly #keys: readonly string[];
  readonly #running: Promise<void>[] = [];
  #serial = 0;
  #nextNode = 0;
  #stopping = false;

  constructor(endpoints: readonly Endpoint[], options: LoadOptions) {
    this.endpoints = endpoints;
    this.#options = options;
    this.#keys = keysOf(options);
    for (let partition = 0; partition < options.partitions; partition++) this.acknowledged.set(partition, []);
  }

  run(): void {
    this.#keys.forEach((key, i) => {
      for (let j = 0; j < this.#options.clientsPerKey; j++) {
        const home = this.endpoints[(i + j) % this.endpoints.length]!;
        this.#running.push(this.#client(`client-${i}.${j}`, key, home));
      }
    });
  }

  /** Resolves when the last operation has its answer. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#running);
  }

  /** Reads every key through every open server. */
  async readAll(): Promise<Map<string, Operation[]>> {
    const before = this.history.length;
    const open = this.endpoints.filter((endpoint) => endpoint.state === "open");
    for (const endpoint of open) {
      await Promise.all(this.#keys.map((key) => this.#operate(`final-${endpoint.id}`, "get", key, endpoint)));
    }
    const byKey = new Map<string, Operation[]>(this.#keys.map((key) => [key, []]));
    for (const operation of this.history.slice(before)) byKey.get(operation.key)!.push(operation);
    return byKey;
  }

  /**
   * Aborts requests in flight. A failed scenario must stop sending, because another may soon reuse its
   * addresses.
   */
  close(): void {
    this.#stopping = true;
    for (const endpoint of this.endpoints) endpoint.http.close();
  }

  async #client(name: string, key: string, home: Endpoint): Promise<void> {
    const think = (): number => this.#options.thinkMs * (0.5 + Math.random());
    // Stagger the clients' starts.
    await pause(Math.random() * this.#options.thinkMs);
    while (!this.#stopping) {
      const endpoint = this.#endpointFor(home);
      if (endpoint === undefined) {
        await pause(errorPauseMs);
        continue;
      }
      if (!(await endpoint.checkHealth())) continue;
      const dice = Math.random();
      const kind = dice < 0.45 ? "set" : dice < 0.9 ? "get" : "delete";
      const isDone = await this.#operate(name, kind, key, endpoint);
      await pause(isDone ? think() : errorPauseMs);
    }
  }

  #endpointFor(home: Endpoint): Endpoint | undefined {
    if (home.state === "open" || home.state === "failing") return home;
    const open = this.endpoints.filter((endpoint) => endpoint.state === "open");
    return open[this.#nextNode++ % open.length];
  }

  /** Runs and records one operation. Returns whether it succeeded. */
  async #operate(client: string, kind: Kind, key: string, endpoint: Endpoint): Promise<boolean> {
    const value = `${key}#${++this.#serial}`;
    const invokedAt = performance.now();
    const call = { client, key, invokedAt };
    let answer: JsonAnswer | undefined;
    let error: unknown;
    endpoint.pending++;
    try {
      answer = await withinTime(ask(endpoint.http, kind, key, value));
    } catch (thrown) {
      error = thrown;
    }
    endpoint.pending--;
    // Nothing was sent, so a load balancer tries another node. A new connection may precede the first `Connection: close`.
    if (isRefused(error) && endpoint.node.isTerminating) {
      if (endpoint.state === "open") endpoint.state = "leaving";
      return false;
    }
    const completedAt = performance.now();
    this.operations++;
    if (answer?.closes && endpoint.state === "open") endpoint.state = "leaving";
    const done = answer === undefined ? undefined : answered({ ...call, completedAt }, kind, value, answer);
    if (done !== undefined) {
      this.history.push(done);
      this.acknowledged.get(this.#partitionOf(key))!.push(completedAt);
      return true;
    }
    if (mayHaveHappened(answer, error))
      this.history.push(written({ ...call, completedAt: undefined }, kind, value));
    const what = answer === undefined ? String(error) : JSON.stringify([answer.status, answer.body]);
    this.#failuresOf(endpoint, invokedAt, answer).push(
      `${new Date().toISOString()} [${invokedAt}..${completedAt}] ${client} ${kind} ${key} ${value} at ${endpoint.id}: ` +
        what.slice(0, 300),
    );
    return false;
  }

  #failuresOf(endpoint: Endpoint, invokedAt: number, answer: JsonAnswer | undefined): string[] {
    if (endpoint.excuses(invokedAt)) return this.excused;
    return answer?.status === 503 && invokedAt < this.timeoutsAllowedUntilMs ? this.late : this.errors;
  }

  #partitionOf(key: string): number {
    return partitionOf(slotOf(Buffer.from(key)), this.#options.partitions);
  }
}

/** The same number of keys in every partition. */
function keysOf({ partitions, keyPrefix, keysPerPartition }: LoadOptions): string[] {
  const byPartition = Array.from({ length: partitions }, (): string[] => []);
  for (let i = 0, missing = partitions * keysPerPartition; missing > 0; i++) {
    const key = `${keyPrefix}-${i}`;
    const keys = byPartition[partitionOf(slotOf(Buffer.from(key)), partitions)]!;
    if (keys.length === keysPerPartition) continue;
    keys.push(key);
    missing--;
  }
  return byPartition.flat();
}

function ask(http: HttpClient, kind: Kind, key: string, value: string): Promise<JsonAnswer> {
  if (kind === "set") return http.set(key, value);
  return kind === "get" ? http.get(key) : http.delete(key);
}

interface Call {
  readonly client: string;
  readonly key: string;
  readonly invokedAt: number;
  readonly completedAt: number | undefined;
}

/** Converts a response to a history entry. Returns undefined if it isn't a valid result of the operation. */
function answered(
  call: Call,
  kind: Kind,
  value: string,
  { status, body }: JsonAnswer,
): Operation | undefined {
  const fields = (body ?? {}) as { found?: unknown; value?: unknown; deleted?: unknown; success?: unknown };
  switch (kind) {
    case "get":
      if (status === 404 && fields.found === false) return { ...call, kind, result: undefined };
      return status === 200 && typeof fields.value === "string"
        ? { ...call, kind, result: fields.value }
        : undefined;
    case "set":
      return status === 200 && fields.success === true ? { ...call, kind, value } : undefined;
    case "delete":
      return status === 200 && typeof fields.deleted === "boolean"
        ? { ...call, kind, result: fields.deleted }
        : undefined;
  }
}

function written(call: Call, kind: Kind, value: string): Operation {
  return kind === "set" ? { ...call, kind, value } : { ...call, kind };
}

/** Trusts the outcome that an error reports. A wrong "none" shows up as a non-linearizable history. */
function mayHaveHappened(answer: JsonAnswer | undefined, error: unknown): boolean {
  if (answer === undefined) return !isRefused(error);
  return (answer.body as { error?: { outcome?: unknown } } | undefined)?.error?.outcome !== "none";
}

function isRefused(error: unknown): boolean {
  return (error as { code?: unknown } | undefined)?.code === "ECONNREFUSED";
}

function withinTime(asked: Promise<JsonAnswer>): Promise<JsonAnswer> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`no answer within ${answerMsMax} ms`)), answerMsMax);
  });
  return Promise.race([asked, late]).finally(() => clearTimeout(timer));
}

/** Waits until the first tick that is at least `ms` away. */
function pause(ms: number): Promise<void> {
  const now = performance.now();
  return new Promise((resolve) => setTimeout(resolve, Math.ceil((now + ms) / tickMs) * tickMs - now));
}
