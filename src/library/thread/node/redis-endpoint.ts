/** The Redis server of `sharedCache({ redis: true })`, on the node's thread. Answers LOADING until the join. */
import { rewordFor } from "../../../base/option-names.ts";
import { systemRuntime } from "../../../base/runtime.ts";
import { NodeSlot } from "../../../node/node-slot.ts";
import { startRedisEndpoint } from "../../../redis/server/endpoint.ts";
import type { RedisServer } from "../../../redis/server/server.ts";
import { loggerOf } from "../../../ring/member-options.ts";
import { defaultUser } from "../../../users/user.ts";
import { Users } from "../../../users/users.ts";
import { checkedConfigOf, type NodeOptions } from "../../node/node-options.ts";
import { type RedisAddress, redisHost } from "../shared/redis-address.ts";
import { RedisPort } from "./redis-port.ts";

export class RedisEndpoint {
  /** Holds the node once it has joined, and the resources that it shares with this server. */
  readonly slot: NodeSlot;
  readonly #port: RedisPort;
  readonly #server: Promise<RedisServer>;

  constructor({ port, password }: RedisAddress, options: NodeOptions) {
    const { requestDeadlineMs, maxBuffersBytes, maxMemoryBytes } = checkedConfigOf(options);
    const [runtime, log] = [systemRuntime, loggerOf(options)];
    const node = options.node ?? "this node";
    this.slot = new NodeSlot({ node, maxBuffersBytes, maxMemoryBytes, runtime, log });
    this.#port = new RedisPort(runtime, log);
    this.#server = startRedisEndpoint(this.slot, {
      ...{ host: redisHost, port, runtime, log, requestDeadlineMs },
      reword: rewordFor(),
      sparesLibrary: true,
      users: new Users([defaultUser(password)], runtime, log),
      // The clients are in this process, so no request is in transit on an idle connection.
      limits: { closeGraceMs: 0 },
      createServer: (accept) => this.#port.serve(accept),
    });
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
