import type { Runtime } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import { BufferBudget, buffersBytesOf } from "../net/buffer-budget.ts";
import type { Log } from "../telemetry/log.ts";
import { Via } from "../telemetry/metrics/operations.ts";
import { JoinWait } from "./join-wait.ts";
import type { CacheNode } from "./node.ts";
import type { CacheNodeOptions } from "./node-options.ts";
import { ServiceSlot } from "./service-slot.ts";

export interface NodeSlotOptions extends Pick<NodeConfig, "node" | "maxBuffersBytes" | "maxMemoryBytes"> {
  readonly runtime: Runtime;
  readonly log: Log;
  /** See `Startup.awaited`. */
  readonly awaited?: () => string;
  /** How long a data request waits for the node to join. Default: it fails at once. */
  readonly joinWaitMs?: number;
}

/**
 * What a node shares with its HTTP and Redis servers, which may start before it: one buffer budget, and a placeholder
 * service for each. Start the node with {@link nodeOptions}, and then {@link attach} it.
 */
export class NodeSlot {
  readonly budget: BufferBudget;
  readonly http: ServiceSlot;
  readonly redis: ServiceSlot;
  #node: CacheNode | undefined;

  constructor({ node, maxBuffersBytes, maxMemoryBytes, runtime, log, awaited, joinWaitMs }: NodeSlotOptions) {
    const sizeBytesMax = buffersBytesOf(maxBuffersBytes, maxMemoryBytes);
    this.budget = new BufferBudget({ sizeBytesMax, runtime, log });
    this.http = new ServiceSlot(node, Via.http, awaited);
    this.redis = new ServiceSlot(node, Via.redis, awaited);
    if (joinWaitMs === undefined) return;
    this.http.joinWait = new JoinWait(runtime, joinWaitMs, sizeBytesMax / 2);
    this.redis.joinWait = this.http.joinWait;
  }

  /** Undefined until it is attached. */
  get node(): CacheNode | undefined {
    return this.#node;
  }

  /** Read this after starting the Redis server, which provides `scripts`. */
  get nodeOptions(): Pick<CacheNodeOptions, "budget" | "scripts"> {
    return { budget: this.budget, scripts: this.redis.scripts };
  }

  /** See {@link ServiceSlot.explain}. */
  explain(describeStartup: () => string | undefined): void {
    this.http.explain(describeStartup);
    this.redis.explain(describeStartup);
  }

  attach(node: CacheNode): void {
    const { joinWait } = this.http;
    this.#node = node;
    this.http.attach(node);
    this.redis.attach(node);
    joinWait?.end();
  }
}
