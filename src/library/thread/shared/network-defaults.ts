/**
 * Node keeps its TLS, DNS and socket defaults per thread. The node's thread adopts the application's, whether they were
 * set by a flag or by a call. Default imports are needed, because named ones don't follow these changes.
 */
import dns from "node:dns";
import net from "node:net";
import tls from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { messageOf } from "../../../base/errors.ts";

interface Setting<T> {
  get(): T;
  set(value: T): void;
}

function tlsDefault(name: keyof typeof tls): Setting<unknown> {
  return { get: () => tls[name], set: (value) => Object.assign(tls, { [name]: value }) };
}

const settings: Readonly<Record<string, Setting<unknown>>> = {
  "CA certificates": {
    get: () => tls.getCACertificates(),
    set: (certificates: string[]) => tls.setDefaultCACertificates(certificates),
  },
  "minimum TLS version": tlsDefault("DEFAULT_MIN_VERSION"),
  "maximum TLS version": tlsDefault("DEFAULT_MAX_VERSION"),
  "TLS ciphers": tlsDefault("DEFAULT_CIPHERS"),
  "TLS curves": tlsDefault("DEFAULT_ECDH_CURVE"),
  // The DNS servers don't matter: ringcache only calls `lookup`, which asks the operating system.
  "DNS result order": { get: dns.getDefaultResultOrder, set: dns.setDefaultResultOrder },
  "address family selection": { get: net.getDefaultAutoSelectFamily, set: net.setDefaultAutoSelectFamily },
  "address family timeout": {
    get: net.getDefaultAutoSelectFamilyAttemptTimeout,
    set: net.setDefaultAutoSelectFamilyAttemptTimeout,
  },
};

export type NetworkDefaults = Readonly<Record<string, unknown>>;

export function readNetworkDefaults(): NetworkDefaults {
  const defaults: Record<string, unknown> = {};
  for (const [name, { get }] of Object.entries(settings)) {
    try {
      defaults[name] = get();
    } catch {
      // This runtime doesn't have the setting.
    }
  }
  return defaults;
}

export function adoptNetworkDefaults(defaults: NetworkDefaults): void {
  for (const [name, value] of Object.entries(defaults)) {
    const { get, set } = settings[name]!;
    try {
      // Skip unchanged settings, because setting the CA certificates parses all of them.
      if (!isDeepStrictEqual(get(), value)) set(value);
    } catch (error) {
      const message = `ringcache's thread could not adopt the process's ${name}: ${messageOf(error)}`;
      process.emitWarning(message, { type: "RingcacheWarning", code: "RINGCACHE_THREAD" });
    }
  }
}
