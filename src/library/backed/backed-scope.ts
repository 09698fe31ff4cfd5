/** The scope of a backed cache, whose keys no other API can name. */
import { RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { backedPrefixOf, prefixBytes } from "../../storage/databases.ts";
import { requireKey } from "../encoding/keys.ts";
import type { NearValues } from "../near/near-cache.ts";
import { Scope } from "../requests/scope.ts";

export class BackedScope<V> extends Scope<V> {
  readonly #keyPrefix: Buffer;

  /** `name` includes the parent's namespace. The parent's defaults don't apply. */
  constructor({ host, codec, policy }: Scope<V>, name: string) {
    // The prefix only groups entries in the near cache. That of a namespace ends differently.
    super(host, { codec, policy: { ...policy, evict: true }, prefix: `${name}\0`, namespace: name });
    this.#keyPrefix = backedPrefixOf(name);
  }

  /** An eventual near cache could return an older value. */
  override get near(): NearValues<V> | undefined {
    return this.host.handle.near?.options.isEventual === true ? undefined : super.near;
  }

  override key(key: string): Buffer {
    const sizeBytesMax = prefixBytes + keySizeBytesMax - this.#keyPrefix.length;
    const sizeBytes = Buffer.byteLength(requireKey(key));
    if (sizeBytes <= sizeBytesMax) return Buffer.concat([this.#keyPrefix, Buffer.from(key)]);
    const message = `a key of "${this.namespace}" must be at most ${sizeBytesMax} bytes of UTF-8, not ${sizeBytes}`;
    throw new RingcacheError("KEY_TOO_LONG", message);
  }
}
