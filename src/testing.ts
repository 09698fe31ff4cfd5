/**
 * A cache for tests: one in-memory node, without ports or NATS, that keeps the process alive only while a
 * call is pending. Its clock is frozen until the test advances it.
 *
 * ```ts
 * import { createTestCache } from "ringcache/testing";
 * const cache = await createTestCache<User>();
 * await cache.set("user:1", { name: "Alice" }, { ttl: "10m" });
 * cache.advance("10m");
 * await cache.get("user:1"); // undefined
 * ```
 */

import { keepAlive, type Runtime, systemRuntime } from "./base/runtime.ts";
import { defaultNodeConfig } from "./config/config.ts";
import { type Duration, requireDuration } from "./config/durations.ts";
import { requireOptions } from "./config/options.ts";
import { MemoryCoordination, MemoryStore } from "./coordination/memory.ts";
import { Cache } from "./library/cache.ts";
import { Codec } from "./library/encoding/codec.ts";
import { type NamespaceOptions, namespaceOptionNames, policyOf } from "./library/namespaces.ts";
import { DirectNode } from "./library/node/direct-node.ts";
import { checkDefaults } from "./library/options/load-options.ts";
import { Host } from "./library/requests/host.ts";
import { CacheNode } from "./node/node.ts";
import { MemoryTransport } from "./peers/memory-transport.ts";
import { defaultLog } from "./telemetry/default-log.ts";

export type TestCacheOptions<V> = NamespaceOptions<V>;

const host = "in-memory";
const maxMemoryBytes = 32 * 1024 * 1024;

/** Fakes only the wall clock, which drives expiry. Timers and deadlines use real time. */
class TestClock implements Runtime {
  readonly monotonicMs = systemRuntime.monotonicMs;
  readonly after = systemRuntime.after;
  readonly soon = systemRuntime.soon;
  readonly randomBytes = systemRuntime.randomBytes;
  readonly random = systemRuntime.random;
  readonly keepAlive = keepAlive;
  #nowMs = systemRuntime.wallMs();

  readonly wallMs = (): number => this.#nowMs;

  advance(ms: number): void {
    this.#nowMs += ms;
  }
}

export class TestCache<V = unknown> extends Cache<V> {
  readonly #clock: TestClock;

  /** @internal Use `createTestCache`. */
  constructor(node: CacheNode, clock: TestClock, options: TestCacheOptions<V>) {
    const host = new Host(new DirectNode({ node, runtime: clock, log: defaultLog, release: async () => {} }));
    // `advance` would overtake a deferred renewal, and a frozen clock can't tell a rate-limit window from the one after a reset.
    host.stopDeferring();
    // It needs no `close()`, so it must leave no listeners.
    host.unsaved.close();
    super(host, { codec: new Codec(options), defaults: options.defaults, policy: policyOf(options) });
    this.#clock = clock;
  }

  /** Advances the clock. Entries whose TTL ends in that interval expire immediately. Throws OPTION_INVALID. */
  advance(by: Duration): void {
    this.#clock.advance(requireDuration(by, "advance"));
  }
}

/** Starts a single-node cache with a frozen clock. Throws OPTION_INVALID. */
export async function createTestCache<V = unknown>(options: TestCacheOptions<V> = {}): Promise<TestCache<V>> {
  requireOptions(options, namespaceOptionNames, "createTestCache", '{ defaults: { ttl: "10m" } }');
  const clock = new TestClock();
  if (options.defaults !== undefined) checkDefaults(options.defaults, clock);
  const start = CacheNode.start({
    config: {
      ...defaultNodeConfig,
      node: "test",
      partitions: 4,
      peerHost: host,
      advertiseHost: host,
      maxMemoryBytes,
    },
    coordination: new MemoryCoordination(new MemoryStore(clock)),
    runtime: clock,
    transport: new MemoryTransport(clock),
    log: defaultLog,
  });
  return new TestCache(await start, clock, options);
}
