/** The Redis server of `sharedCache({ redis: true })`. It runs beside the node, and answers LOADING until that has joined. */
import { rewordFor } from "../../../base/option-names.ts";
import { systemRuntime } from "../../../base/runtime.ts";
import type { CacheNodeOptions } from "../../../cache/assembly.ts";
import type { CacheNode } from "../../../cache/node.ts";
import { ServiceSlot } from "../../../cache/service-slot.ts";
import { BufferBudget, buffersBytesOf } from "../../../net/buffer-budget.ts";
import { defaultScriptTimeoutMs } from "../../../redis/resp/limits.ts";
import { type RedisServer, startRedis } from "../../../redis/server/server.ts";
import { loggerOf } from "../../../ring/member-options.ts";
import { Via } from "../../../telemetry/metrics/operations.ts";
import { defaultUser } from "../../../users/user.ts";
import { Users } from "../../../users/users.ts";
import { checkedConfigOf, type NodeOptions } from "../../node/node-options.ts";
import { type RedisAddress, redisHost } from "../shared/redis-address.ts";
import { RedisPort } from "./redis-port.ts";

export class RedisEndpoint {
  /** What the node shares with this server. */
  readonly nodeOptions: Pick<CacheNodeOptions, "budget" | "scripts">;
  readonly #service: ServiceSlot;
  readonly #port: RedisPort;
  readonly #server: Promise<RedisServer>;
  #node: CacheNode | undefined;

  constructor({ port, password }: RedisAddress, options: NodeOptions) {
    const { requestDeadlineMs, maxBuffersBytes, maxMemoryBytes } = checkedConfigOf(options);
    const [runtime, log] = [systemRuntime, loggerOf(options)];
    const sizeBytesMax = buffersBytesOf(maxBuffersBytes, maxMemoryBytes);
    const budget = new BufferBudget({ sizeBytesMax, runtime, log });
    this.#service = new ServiceSlot(options.node ?? "this node", Via.redis);
    this.#port = new RedisPort(runtime, log);
    this.#server = startRedis({
      ...{ host: redisHost, port, runtime, log, budget },
      reword: rewordFor(),
      service: this.#service,
      ring: () => this.#node?.ring,
      users: new Users([defaultUser(password)], runtime, log),
      scriptTimeoutMs: defaultScriptTimeoutMs(requestDeadlineMs),
      // The clients are in this process, so no request is in transit on an idle connection.
      limits: { closeGraceMs: 0, closeTimeoutMs: requestDeadlineMs },
      createServer: (accept) => this.#port.serve(accept),
    });
    this.nodeOptions = { budget, scripts: this.#service.scripts };
  }

  attach(node: CacheNode): void {
    this.#node = node;
    this.#service.attach(node);
  }

  /** Starts to listen, if it hasn't yet, and resolves with the port. Throws PORT_UNUSABLE and CLOSED. */
  async open(): Promise<number> {
    const error = await this.#port.open();
    if (error !== undefined) throw error;
    return (await this.#server).port;
  }

  /** Answers the requests that have arrived. The node must keep executing operations until this resolves. */
  async close(): Promise<void> {
    if (await this.#port.stopOpening()) await (await this.#server).close();
  }
}
