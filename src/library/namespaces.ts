/** Namespaces: views of a cache that have their own key prefix and options. */
import { RingcacheError } from "../base/errors.ts";
import { ownString } from "../base/own-string.ts";
import { described, requireBoolean, requireOptions } from "../config/options.ts";
import type { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import { Codec, type CodecOptions, codecOptionNames, overCodec } from "./encoding/codec.ts";
import { requireKey } from "./encoding/keys.ts";
import { overDefaults } from "./options/entry-options.ts";
import { checkDefaults, type DefaultOptions } from "./options/load-options.ts";
import {
  type AdapterPolicy,
  type NamespacePolicy,
  type Scope,
  type ScopeOptions,
  separator,
} from "./requests/scope.ts";

export interface NamespaceOptions<V> extends CodecOptions<V>, NamespacePolicy {
  /**
   * Defaults that are merged over the parent cache's defaults. The serializer, classes, compression and version are
   * also inherited unless set.
   */
  readonly defaults?: DefaultOptions;
}

/** Shared by all copies of this package. */
const adapterOption: unique symbol = Symbol.for("ringcache.adapterOption");

interface AdapterSettings extends AdapterPolicy {
  /** The application's `defaults` don't apply, not even their tags, and neither does its `version`. */
  readonly ignoresDefaults?: boolean;
}

/** Returns options for `Cache.namespace` that aren't part of the public API. */
export function adapterOptions(settings: AdapterSettings): object {
  return { [adapterOption]: settings };
}

const policyNames = ["near", "evict", "failFast"] as const satisfies (keyof NamespacePolicy)[];

export const namespaceOptionNames: readonly string[] = [
  "defaults",
  ...policyNames,
  ...codecOptionNames,
] satisfies (keyof NamespaceOptions<unknown>)[];

/** Extracts the policy settings that are set in `options`. Throws OPTION_INVALID. */
export function policyOf(options: NamespacePolicy): NamespacePolicy {
  const given = policyNames.filter((name) => options[name] !== undefined);
  for (const name of given) requireBoolean(options[name], name);
  return Object.fromEntries(given.map((name) => [name, options[name]]));
}

/** Throws OPTION_INVALID. */
export function namespaceScopeOf<V>(
  scope: Scope<unknown>,
  name: string,
  options: NamespaceOptions<V>,
): ScopeOptions<V> {
  if (typeof name !== "string" || name === "") {
    throw new RingcacheError(
      "OPTION_INVALID",
      `a namespace name must be a non-empty string, not ${described(name)}`,
    );
  }
  requireKey(name);
  requireOptions(options, namespaceOptionNames, "namespace", '{ defaults: { ttl: "10m" } }');
  const { defaults, serializer, classes, compress } = options;
  if (defaults !== undefined) checkDefaults(defaults, scope.host.runtime);
  const adapter = (options as { [adapterOption]?: AdapterSettings })[adapterOption];
  const { ignoresDefaults, ...adapterPolicy } = adapter ?? {};
  const version = ignoresDefaults === true ? 0 : options.version;
  const inherited = ignoresDefaults === true ? undefined : scope.defaults;
  const prefix = ownString(scope.prefix + name + separator);
  const { sessionPrefixes } = scope.host;
  if (adapterPolicy.holdsSessions === true && !sessionPrefixes.includes(prefix)) sessionPrefixes.push(prefix);
  return {
    codec: new Codec(
      overCodec(scope.codec, { serializer, classes, compress, version } as CodecOptions<V>),
      adapter === undefined,
    ),
    policy: { ...scope.policy, ...policyOf(options), ...adapterPolicy },
    defaults: defaults === undefined ? inherited : overDefaults(inherited, defaults),
    prefix,
    counts: countsOf(scope, name, adapter !== undefined),
  };
}

/** A nested namespace is counted under its root, so that one namespace per tenant doesn't use up the labels. */
function countsOf(
  { host, prefix, counts }: Scope<unknown>,
  name: string,
  isAdapter: boolean,
): NamespaceCounts {
  if (isAdapter) return host.handle.namespaces.builtIn(name);
  return prefix === "" ? host.handle.namespaces.of(name) : counts;
}
