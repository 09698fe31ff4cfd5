/** A key through which a process tells all others that something has changed. Only whether its value is new has a meaning. */
import { unrestorableTag } from "../../engine/keyspace/reserved-tags.ts";
import { NamespaceCounts } from "../../telemetry/metrics/namespaces.ts";
import { Codec } from "../encoding/codec.ts";
import { Detail } from "../near/near-entry.ts";
import type { Host } from "./host.ts";
import { read } from "./reading.ts";
import { Scope } from "./scope.ts";

/** Keys expire so that unused ones don't accumulate. */
const ttl = "7d";
/** Bounds how long an outage delays the exit of a short command. A write's reply doesn't wait longer for its signal either. */
const briefly = { timeout: 1 };
const rules = { admission: "always" } as const;

export class SignalKey {
  readonly #name: string;
  readonly #near: Scope<unknown>;
  readonly #remote: Scope<unknown>;
  #peeked: { readonly entry?: object | undefined; readonly value?: string | undefined } = {};

  constructor(host: Host, prefix: string, name: string, mayBeEvicted: boolean) {
    // These reads aren't the application's, so no report counts them.
    const options = { prefix, codec: new Codec({ serializer: "string" }), counts: new NamespaceCounts("") };
    const policy = { evict: mayBeEvicted, failFast: true };
    this.#name = name;
    this.#near = new Scope(host, { ...options, policy });
    this.#remote = new Scope(host, { ...options, policy: { ...policy, near: false } });
  }

  /** Whether a near cache can hold the value. Writes don't wait for an eventual one, which therefore isn't used. */
  get isNear(): boolean {
    return this.#near.host.handle.near?.options.isEventual === false;
  }

  /** The value at the monotonic time `nowMs`, if that needs no request. */
  peek(nowMs: number): string | undefined {
    const near = this.isNear ? this.#near.near : undefined;
    const entry = near?.find(this.#name, Detail.value, undefined, nowMs);
    // Every hit peeks, so an entry is decoded only once.
    if (entry !== this.#peeked.entry)
      this.#peeked = { entry, value: entry && (near!.valueIn(entry, undefined) as string) };
    return this.#peeked.value;
  }

  read(): Promise<string | undefined> {
    const isJoining = this.#near.host.handle.joining !== undefined;
    const scope = this.isNear ? this.#near : this.#remote;
    return this.#bounded(
      async (call) => (await read(scope, this.#name, isJoining ? undefined : call, rules)) as string,
    );
  }

  /** Sets and returns a random value. A counter could repeat a value after it has been lost. */
  change(): Promise<string> {
    const scope = this.#remote;
    return this.#bounded(async (call) => {
      const value = scope.host.runtime.randomBytes(12).toString("base64");
      const put = scope.put({ ttl, tags: [unrestorableTag] }, "set");
      return await scope.store(scope.key(this.#name), scope.codec.encode(value), put, () => value, call);
    });
  }

  /** A request of a provisional client is repeated if it has failed while that became a member, which can take longer. */
  #bounded<T>(request: (call: typeof briefly | undefined) => Promise<T>): Promise<T> {
    const { provisional } = this.#near.host.handle;
    if (provisional?.isSettled() !== false) return request(undefined);
    return request(briefly).catch((error) =>
      provisional.isSettled() ? request(undefined) : Promise.reject(error),
    );
  }
}
