/** The option `version`, and the tag that records it in an entry: see `engine/keyspace/reserved-tags.ts`. */
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import {
  hasSchema,
  satisfies,
  schemaTagIn,
  schemaTagPrefix,
  type Tagged,
  withoutSchemaTag,
} from "../../engine/keyspace/reserved-tags.ts";
import { type Found, isNegative, type Put } from "../../engine/operations/types/entries.ts";
import { tagsMax } from "../../storage/extension.ts";

const textBytesMax = 200;

export class SchemaVersion {
  /** Empty for version 0. */
  readonly text: string;
  readonly #tag: Buffer | undefined;

  /** Throws OPTION_INVALID. */
  constructor(version: string | number = 0) {
    const text = typeof version === "string" || Number.isFinite(version) ? String(version) : "";
    if (text === "" || !text.isWellFormed() || Buffer.byteLength(text) > textBytesMax) {
      throw new RingcacheError(
        "OPTION_INVALID",
        `version must be a number, or a string of 1 to ${textBytesMax} bytes, not ${described(version)}`,
      );
    }
    this.text = text === "0" ? "" : text;
    this.#tag = text === "0" ? undefined : Buffer.from(schemaTagPrefix + text);
  }

  get isZero(): boolean {
    return this.#tag === undefined;
  }

  /** Empty for version 0. */
  get tag(): Buffer {
    return this.#tag ?? Buffer.alloc(0);
  }

  /** The number of tags that an entry of this version can have besides its own. */
  get tagsMax(): number {
    return this.isZero ? tagsMax : tagsMax - 1;
  }

  /** The tags with which an entry of this version is stored. Throws OPTION_INVALID. */
  withTag<T extends Uint8Array>(tags: readonly T[]): readonly (T | Buffer)[] {
    if (this.#tag === undefined) return tags;
    if (tags.length <= this.tagsMax) return [this.#tag, ...tags];
    throw new RingcacheError(
      "OPTION_INVALID",
      `with a version, an entry can have at most ${this.tagsMax} tags`,
    );
  }

  /** Like {@link withTag}, for the options of a write. */
  applyTo(put: Put): Put {
    return this.isZero ? put : { ...put, tags: this.withTag(put.tags ?? []) };
  }

  /** Whether the entry has this version and, with `required`, these tags, which come from {@link withTag}. */
  accepts(entry: Tagged, required?: readonly Buffer[]): boolean {
    return required === undefined ? hasSchema(entry, this.#tag) : satisfies(entry, required);
  }

  /** Throws VERSION_MISMATCH if the entry is another version's, and would be lost if the method took it for missing. */
  refuseOtherState(found: Found | undefined, method: string, key: string): void {
    if (found?.isState !== true || found.isStale || isNegative(found) || this.accepts(found)) return;
    const other = described(schemaTagIn(found.tags)?.toString("utf8", schemaTagPrefix.length) ?? 0);
    throw new RingcacheError(
      "VERSION_MISMATCH",
      `${method} can't use ${described(key)}, which was stored with version ${other}, not ${described(this.text || 0)}: keep such entries in a namespace whose version never changes, as in cache.namespace(name, { version: ${other} }), or delete the entry first`,
    );
  }
}

/** An entry's tags as the application gave them. */
export function tagNamesOf({ tags }: Pick<Tagged, "tags">): string[] {
  return withoutSchemaTag(tags).map((tag) => tag.toString("utf8"));
}
