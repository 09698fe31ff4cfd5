/**
 * Gives a process one node per cluster. The registry is on `globalThis`, because a hot reload evaluates the
 * application's modules again, and a bundler may include this package several times.
 */

import { RingcacheError } from "../base/errors.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { Embedded, storeOf } from "../ring/member-options.ts";
import type { Cache } from "./cache.ts";
import {
  checkedConfigOf,
  checkedNodeOptions,
  type NodeOptions,
  type SharedNodeOptions,
  sharedNodeOptionNames,
} from "./node/node-options.ts";
import { type ProvisionalSetup, SharedNode } from "./shared-node.ts";
import type { ValueOptions } from "./value-options.ts";

interface RegisteredNode {
  /** Identifies the node's cluster and hooks. Compared element by element. */
  readonly key: readonly unknown[];
  readonly node: SharedNode;
}

const registryName = Symbol.for("ringcache.shared-nodes");

/**
 * Opens a cache on the process's node for this cluster, which joins at its first use or at `start`. With
 * `keepsIdentity`, a node with another ID, role or data folder isn't reused. Throws OPTION_INVALID.
 */
export function openShared<V>(
  given: SharedNodeOptions & ValueOptions<V>,
  keepsIdentity = false,
): { cache: Cache<V>; node: SharedNode } {
  const options = nodeOptionsOf(given);
  return openRegistered(
    options,
    (node) => (!keepsIdentity || node.hasIdentityOf(options)) && node.suits(options),
    (node) => node.open(options, given),
  );
}

/** Like {@link openShared}, but a new node gets a `ProvisionalRole`, and an existing one is taken with its own options. */
export function openProvisional(
  given: NodeOptions,
  setupOf: (options: NodeOptions) => ProvisionalSetup,
): { cache: Cache; node: SharedNode } {
  const options = nodeOptionsOf(given);
  return openRegistered(
    options,
    () => true,
    (node) => node.open(undefined, {}),
    setupOf(options),
  );
}

function nodeOptionsOf(given: SharedNodeOptions): SharedNodeOptions {
  const { redis = false } = given;
  // The message omits the value, which may be a URL with a password.
  if (typeof redis !== "boolean")
    throw new RingcacheError(
      "OPTION_INVALID",
      "redis must be true or false: it starts a Redis server inside this process, whose URL cache.redisUrl() returns",
    );
  const set = Object.entries(checkedNodeOptions(given)).filter(
    ([name, value]) => sharedNodeOptionNames.includes(name) && value !== undefined,
  );
  const options: SharedNodeOptions = Object.fromEntries(set);
  if (options.coordination !== undefined && !(options.coordination instanceof Embedded))
    Object.assign(options, { coordination: String(options.coordination) });
  checkedConfigOf(options);
  return options;
}

function openRegistered<V>(
  options: SharedNodeOptions,
  mayReuse: (node: SharedNode) => boolean,
  open: (node: SharedNode) => Cache<V>,
  provisional?: ProvisionalSetup,
): { cache: Cache<V>; node: SharedNode } {
  const holder = globalThis as { [registryName]?: Set<RegisteredNode> };
  holder[registryName] ??= new Set();
  const registry = holder[registryName];
  const key = registryKeyOf(options);
  const found = [...registry]
    // A node without `hasStarted` is from a release before 0.9.0, which can't share a cluster with this one.
    .filter(({ node }) => "hasStarted" in node && !node.isClosing)
    .find((other) => other.key.every((part, i) => part === key[i]) && mayReuse(other.node));
  const node = found?.node ?? inNeutralContext(() => new SharedNode(options, key, provisional));
  const cache = open(node);
  if (found === undefined) {
    const registered = { key, node };
    registry.add(registered);
    inNeutralContext(() => void node.closed.then(() => registry.delete(registered)));
  }
  return { cache, node };
}

/**
 * Credentials are part of the key, because they can select a tenant. So are hooks, which only adapters can pass: a node
 * calls just one pair.
 */
function registryKeyOf(options: NodeOptions): readonly unknown[] {
  const { platform = defaultNodeConfig.platform, natsDomain, natsFiles, onOwn, onRelease } = options;
  const store = storeOf(options);
  const address = store instanceof Embedded ? store : JSON.stringify([store, natsDomain, natsFiles]);
  return [address, platform, onOwn, onRelease];
}
