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
import { CacheNode } from "./cache/node.ts";
import { defaultNodeConfig } from "./config/config.ts";
import { requireOptions } from "./config/options.ts";
import { MemoryCoordination, MemoryStore } from "./coordination/memory.ts";
import { Cache } from "./library/cache.ts";
import { Codec } from "./library/encoding/codec.ts";
import { type NamespaceOptions, namespaceOptionNames, policyOf } from "./library/namespaces.ts";
import type { NearCache } from "./library/near/near-cache.ts";
import { DirectNode } from "./library/node/direct-node.ts";
import { type NearOptions, nearOf } from "./library/node/node-options.ts";
import { type Duration, requireDuration } from "./library/options/durations.ts";
import { checkDefaults } from "./library/options/load-options.ts";
import { Host } from "./library/requests/host.ts";
import { MemoryTransport } from "./peers/memory-transport.ts";
import { defaultLog } from "./telemetry/default-log.ts";

export type TestCacheOptions<V> = NamespaceOptions<V>;
/** A test cache has a near cache only if `near` is an object. */
type WithNear<V> = Omit<TestCacheOptions<V>, "near"> & { readonly near?: boolean | NearOptions };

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
  readonly #near: NearCache | undefined;

  constructor(
    node: CacheNode,
    clock: TestClock,
    options: TestCacheOptions<V>,
    near?: ReturnType<typeof nearOf>,
  ) {
    const handle = new DirectNode({
      ...{ node, runtime: clock, log: defaultLog, release: async () => {} },
      nearBytesMax: near?.sizeBytesMax,
      isNearFrozen: near?.frozen,
      isNearEventual: near?.consistency === "eventual",
    });
    const host = new Host(handle);
    // `advance` would overtake a deferred renewal, and a frozen clock can't tell a rate-limit window from the one after a reset.
    host.stopDeferring();
    super(host, { codec: new Codec(options), defaults: options.defaults, policy: policyOf(options) });
    this.#clock = clock;
    this.#near = handle.near;
  }

  /**
   * Advances the clock. Entries whose TTL ends in that interval expire immediately. Throws OPTION_INVALID.
   */
  advance(by: Duration): void {
    this.#clock.advance(requireDuration(by, "advance"));
    // Near-cache entries expire on the monotonic clock, which runs in real time.
    this.#near?.clear();
  }
}

/** Starts a single-node cache with a frozen clock. Throws OPTION_INVALID. */
export async function createTestCache<V = unknown>(options: WithNear<V> = {}): Promise<TestCache<V>> {
  requireOptions(options, namespaceOptionNames, "createTestCache", '{ defaults: { ttl: "10m" } }');
  const { near: given = true } = options;
  const near = given === true ? undefined : nearOf(given);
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
    near: near?.consistency,
  });
  return new TestCache(await start, clock, { ...options, near: given !== false }, near);
}
