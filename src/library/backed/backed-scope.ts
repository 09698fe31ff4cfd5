/** The scope of a backed cache, whose keys no other API can name. */
import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { keptAlive, raceTimeout } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { backedPrefixOf, prefixBytes } from "../../storage/databases.ts";
import { Codec, overCodec } from "../encoding/codec.ts";
import { ExactCodec } from "../encoding/exact-codec.ts";
import { requireKey } from "../encoding/keys.ts";
import type { NearValues } from "../near/near-cache.ts";
import { type CallOptions, timeoutMsOf, unlessAborted } from "../options/calls.ts";
import { Scope } from "../requests/scope.ts";
import type { BackedKey, BackedRules } from "./options.ts";
import { SourceCheck } from "./source-check.ts";

export class BackedScope<V> extends Scope<V> {
  readonly rules: BackedRules<V>;
  readonly keyPrefix: Buffer;
  /** Undefined without a table. */
  readonly sourceCheck: SourceCheck | undefined;

  /** `name` includes the parent's namespace. The parent's defaults don't apply, nor does its version, which would hide unsaved entries. */
  constructor({ host, codec: parent, policy }: Scope<V>, name: string, rules: BackedRules<V>) {
    const { table } = rules;
    const options = overCodec<V>(parent, { version: 0, ...(table && { serializer: table.serializer }) });
    const codec = table ? new Codec(options) : new ExactCodec(options);
    // The prefix only groups entries in the near cache. That of a namespace ends differently.
    super(host, {
      codec,
      policy: { ...policy, evict: true },
      prefix: `${name}\0`,
      namespace: name,
      counts: host.handle.namespaces.builtIn(name),
    });
    this.rules = rules;
    this.keyPrefix = backedPrefixOf(name);
    this.sourceCheck = table && new SourceCheck(this, table);
  }

  /** An eventual near cache could return an older value. */
  override get near(): NearValues<V> | undefined {
    return this.host.handle.near?.options.isEventual === true ? undefined : super.near;
  }

  /** The key as `load` and `save` get it. Throws KEY_MISSING and KEY_INVALID. */
  nameOf(key: BackedKey): string {
    if (typeof key === "number" && !Number.isSafeInteger(key))
      throw new RingcacheError("KEY_INVALID", "a number as a key must be a safe integer");
    const text = typeof key === "number" || typeof key === "bigint" ? String(key) : key;
    return this.rules.table?.keyOf(requireKey(text)) ?? text;
  }

  /** Ends the caller's wait for the database, but not the work, which other callers may share. */
  within<T>(work: Promise<T>, call: CallOptions | undefined, outcome: Outcome = "none"): Promise<T> {
    const { runtime } = this.host;
    const { signal, timeout } = call ?? {};
    const timeUp = (): never => {
      const message = `the database did not answer within the timeout of ${described(timeout)}`;
      throw new RingcacheError("DEADLINE_EXCEEDED", message, { outcome });
    };
    const timed = timeout === undefined ? work : raceTimeout(runtime, work, timeoutMsOf(timeout), timeUp);
    return keptAlive(runtime, signal === undefined ? timed : unlessAborted(timed, signal, outcome));
  }

  /** Reads the table's definition again if a write didn't fit, because a migration may have changed it. Otherwise throws `error`. */
  refreshed(error: unknown, call: CallOptions | undefined): Promise<unknown> {
    if (Object(error).code !== "FIELD_INVALID") throw error;
    return this.within(this.rules.table!.refresh(), call);
  }

  timeoutMsOf(call: CallOptions | undefined): number {
    return call?.timeout === undefined ? this.host.handle.requestDeadlineMs : timeoutMsOf(call.timeout);
  }

  override key(key: string): Buffer {
    const sizeBytesMax = prefixBytes + keySizeBytesMax - this.keyPrefix.length;
    const sizeBytes = Buffer.byteLength(requireKey(key));
    if (sizeBytes <= sizeBytesMax) return Buffer.concat([this.keyPrefix, Buffer.from(key)]);
    const message = `a key of "${this.namespace}" must be at most ${sizeBytesMax} bytes of UTF-8, not ${sizeBytes}`;
    throw new RingcacheError("KEY_TOO_LONG", message);
  }
}
