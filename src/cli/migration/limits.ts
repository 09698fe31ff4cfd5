/**
 * ringcache's limits, checked before sending: a dry run must report them, and an oversized argument closes the
 * connection. The node adds some overhead, so it may still refuse a collection just below them.
 */
import { hasPrefix } from "../../storage/databases.ts";
import { type CollectionKey, type Member, type SourceKey, Unsupported } from "./key-reader.ts";

const mib = 1024 * 1024;
const keyBytesMax = 64 * 1024;
const listItemsMax = 1_048_576;

export function checkKey(found: SourceKey): void {
  if (found.key.length > keyBytesMax) throw new Unsupported("key longer than 64 KiB");
  if (hasPrefix(found.key)) throw new Unsupported("reserved key prefix");
  if (found.type === "string") checkSize("string", found.sizeBytes, 16);
  if (found.type === "list" && found.length > listItemsMax)
    throw new Unsupported("list longer than 1,048,576 items");
}

/** Returns a check to call with each page of the collection. */
export function pageCheck({ type }: CollectionKey): (page: readonly Member[]) => void {
  let totalBytes = 0;
  let hasFieldTtls = false;
  return (page) => {
    for (const { name, value, deadline } of page) {
      const sizeBytes = name.length + (type === "hash" ? value!.length : 0);
      checkSize(`${type} member`, sizeBytes, type === "zset" ? 4 : 16);
      totalBytes += sizeBytes;
      hasFieldTtls ||= deadline !== Infinity;
    }
    checkSize(type, totalBytes, type === "list" ? 16 : 256);
    if (hasFieldTtls) checkSize("hash with field TTLs", totalBytes, 1);
  };
}

function checkSize(what: string, sizeBytes: number, mibMax: number): void {
  if (sizeBytes > mibMax * mib) throw new Unsupported(`${what} larger than ${mibMax} MiB`);
}
