/**
 * One simulated client. It chooses requests and an API (Redis, Redis Cluster or the library), and handles the
 * replies.
 */
import { RingcacheError } from "../../../src/base/errors.ts";
import type { Transport } from "../../../src/peers/transport.ts";
import { Pipeline } from "../checks/history.ts";
import type { Step } from "../checks/linearizability.ts";
import { type ClusterNode, clusterPort, redisPort, requestDeadlineMs } from "../cluster.ts";
import type { SimNode } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";
import type { Clients } from "./clients.ts";
import { Exchange } from "./exchange.ts";
import { executeSteps } from "./library.ts";
import { RedisClient } from "./redis-client.ts";
import {
  type ClientRequest,
  exec,
  ifUnchanged,
  type RequestGenerator,
  single,
  watch,
} from "./request-generator.ts";

/** The delay before a library call starts in the node's process. */
const libraryDelayMs = 0.1;
const pipelineMax = 5;
const watchChance = 0.1;
const clusterChance = 0.2;
/** The probability that the client disconnects before its replies arrive. */
const disconnectChance = 0.01;
/** The maximum delay between reading a watched key and sending the transaction. */
const watchMsMax = 30;
/** The delay before a Redis Cluster client retries. */
const retryMs = [20, 100] as const;

type Then = () => void;

export class Client {
  readonly #name: string;
  readonly #clients: Clients;
  readonly #generator: RequestGenerator;
  readonly #random: Random;
  readonly #transport: Transport;
  /** Connections by process and port. */
  readonly #connections = new WeakMap<SimNode, Map<number, RedisClient>>();

  constructor(name: string, clients: Clients, asks: RequestGenerator, random: Random) {
    this.#name = name;
    this.#clients = clients;
    this.#generator = asks;
    this.#random = random;
    const { clientNetwork, sim } = clients.cluster;
    this.#transport = clientNetwork.transportOf(sim.node(name));
  }

  /** Sends a random request. Calls `then` once it has succeeded, failed or ended with an unknown outcome. */
  ask(node: ClusterNode, then: Then): void {
    const random = this.#random;
    for (const application of this.#clients.cluster.applications) this.#peek(application);
    if (random.chance(this.#clients.bursts)) this.#burst(node, then);
    else if (random.chance(this.#clients.library))
      this.#callLibrary(node, [this.#generator.calls((key) => this.#clients.history.lastSeen(key))], then);
    else if (random.chance(watchChance)) this.#watchAndExec(node, then);
    else if (random.chance(clusterChance)) this.#sendToCluster(node, then);
    else {
      const count = random.chance(0.5) ? 1 : random.integer(2, pipelineMax);
      this.send(
        node,
        Array.from({ length: count }, () => this.#generator.draw()),
        then,
      );
      if (random.chance(disconnectChance)) this.#connection(node, redisPort).destroy();
    }
  }

  /** Sends the requests as one pipeline to the node's Redis server. */
  send(node: ClusterNode, asks: readonly ClientRequest[], then: Then = () => {}): void {
    let left = asks.length;
    const pipeline = new Pipeline();
    const exchanges = asks.map((ask) =>
      this.#begin(ask, node, pipeline, (exchange) => {
        exchange.recordOutcome();
        if (--left === 0) then();
      }),
    );
    transmit(this.#connection(node, redisPort), exchanges);
  }

  /** Reads an application's near cache without yielding, whether its node's thread is running, hung or dead. */
  #peek(node: ClusterNode): void {
    const on = this.#generator.key();
    const text = node.library!.peek(on);
    if (text === undefined) return;
    const steps: Step[] = [{ on, kind: "get" }];
    const call = this.#begin(libraryRequestOf(steps), node, undefined, () => {});
    call.completed([{ on, kind: "get", result: this.#clients.values.nameOf(text) }]);
  }

  /** Several requests on one key, which must take effect in their order. */
  #burst(node: ClusterNode, then: Then): void {
    const on = this.#generator.key();
    const steps = Array.from({ length: this.#random.integer(2, 4) }, (): Step => {
      const kind = this.#random.pick(["get", "get", "set", "set", "delete", "has"] as const);
      return kind === "set" ? { on, kind, value: this.#generator.value() } : { on, kind };
    });
    const { library, values } = this.#clients;
    if (this.#random.chance(library))
      this.#callLibrary(
        node,
        steps.map((step) => [step]),
        then,
      );
    else
      this.send(
        node,
        steps.map((step) => single(step, values)),
        then,
      );
  }

  /** An optimistic transaction: watches and reads a key, then writes unless another client has changed it. */
  #watchAndExec(node: ClusterNode, then: Then): void {
    const { cluster, keys, values } = this.#clients;
    const connection = this.#connection(node, redisPort);
    const key = this.#generator.key();
    const watchedRead = this.#begin(watch(key), node, undefined, () => {
      watchedRead.recordOutcome();
      const [seen] = watchedRead.results ?? [];
      if (seen === undefined) {
        then();
        return;
      }
      cluster.sim.schedule(this.#random.between(0, watchMsMax), () => {
        if (connection.isClosed) {
          then();
          return;
        }
        const steps = (keys.groupOf(key)?.keys ?? [key]).map(
          (on): Step => ({ on, kind: "set", value: this.#generator.value() }),
        );
        const change = this.#begin(
          ifUnchanged(key, seen, exec(steps, values), values),
          node,
          undefined,
          () => {
            change.recordOutcome();
            then();
          },
        );
        transmit(connection, [change]);
      });
    });
    transmit(connection, [watchedRead]);
  }

  /** Sends one request to the Redis Cluster port and follows redirects. */
  #sendToCluster(node: ClusterNode, then: Then): void {
    const exchange = this.#begin(
      single(this.#generator.step(), this.#clients.values),
      node,
      undefined,
      () => {
        const next = exchange.takenMs < requestDeadlineMs ? this.#redirected(exchange) : undefined;
        if (next === undefined) {
          exchange.recordOutcome();
          then();
          return;
        }
        // Like a real Redis Cluster client, follow MOVED immediately and retry other errors after a delay.
        const isMoved = exchange.error?.startsWith("MOVED") === true && next !== exchange.node;
        this.#clients.cluster.sim.schedule(isMoved ? 0 : this.#random.between(...retryMs), () => {
          exchange.retryOn(next);
          transmit(this.#connection(next, clusterPort), [exchange]);
        });
      },
    );
    transmit(this.#connection(node, clusterPort), [exchange]);
  }

  /** The node on which to retry a refused request. Undefined if it needs no retry or no node is up. */
  #redirected({ error = "", node }: Exchange): ClusterNode | undefined {
    const [code, , address] = error.split(" ");
    const { nodes, up } = this.#clients.cluster;
    if (code === "MOVED") {
      const master = nodes.find(({ id }) => id === address!.split(":")[0]);
      return master ?? up[0];
    }
    if (code !== "TRYAGAIN" && code !== "CLUSTERDOWN") return undefined;
    return node.state === "up" ? node : up[0];
  }

  /** Makes the calls in one tick. They are recorded in their order, which is that of their effects on each key. */
  #callLibrary(node: ClusterNode, calls: readonly Step[][], then: Then): void {
    const { process } = node;
    const pipeline = new Pipeline();
    let left = calls.length;
    const ended = (): void => {
      if (--left === 0) then();
    };
    const exchanges = calls.map((steps) => {
      const call = this.#begin(libraryRequestOf(steps), node, pipeline, () => {
        call.recordOutcome();
        ended();
      });
      // The caller runs in the node's process, so it pauses and crashes with the node.
      process.onCrash(() => call.lost());
      node.calls++;
      return call;
    });
    process.after(libraryDelayMs, async () => {
      const outcomes = calls.map((steps) =>
        executeSteps(node.library!, node.handle!, steps, this.#clients.values).catch(
          (error: unknown) => error,
        ),
      );
      for (const [i, call] of exchanges.entries()) {
        const outcome = await outcomes[i];
        node.calls--;
        if (Array.isArray(outcome)) call.completed(outcome);
        else if (!(outcome instanceof RingcacheError)) throw outcome;
        else call.failed(`${outcome.code} ${outcome.message}`, outcome.outcome === "unknown");
        ended();
      }
    });
  }

  #begin(
    ask: ClientRequest,
    node: ClusterNode,
    pipeline: Pipeline | undefined,
    ended: (exchange: Exchange) => void,
  ): Exchange {
    return new Exchange(this.#clients, this.#name, ask, node, pipeline, ended);
  }

  #connection({ id, process }: ClusterNode, port: number): RedisClient {
    const known = this.#connections.get(process) ?? new Map<number, RedisClient>();
    this.#connections.set(process, known);
    let connection = known.get(port);
    if (connection === undefined || connection.isClosed) {
      connection = new RedisClient(this.#transport, id, port);
      known.set(port, connection);
    }
    return connection;
  }
}

function libraryRequestOf(steps: Step[]): ClientRequest {
  return { steps, unit: "partition", requests: [[]], repliesOf: () => undefined };
}

function transmit(connection: RedisClient, exchanges: readonly Exchange[]): void {
  connection.send(
    exchanges.flatMap(({ ask }) => ask.requests),
    exchanges.flatMap((exchange) => exchange.ask.requests.map(() => exchange)),
  );
}
