/**
 * Redis's numbered databases share one store. Keys of database 0 are stored as they are. The others get a prefix: FF,
 * "rcdb", the number, and the CRC16 of those six bytes. Its own CRC is zero and it has no brace, so keys keep their slots.
 * A stored key is never empty, so the empty key has a prefix in database 0 too.
 *
 * Backed caches have a hidden database. Its keys are the prefix of database 0, FE, the cache's name, FE and the key. That
 * byte never occurs in UTF-8.
 */
export const databaseCount = 16;
export const prefixBytes = 8;
export const backedDatabase = 16;
const backedMark = 0xfe;

const marker = Buffer.from("\xffrcdb", "latin1");
const checksums = [
  0xe557, 0xf576, 0xc515, 0xd534, 0xa5d3, 0xb5f2, 0x8591, 0x95b0, 0x645f, 0x747e, 0x441d, 0x543c, 0x24db,
  0x34fa, 0x0499, 0x14b8,
];
const prefixes = checksums.map((crc, database) => Buffer.from([...marker, database, crc >> 8, crc & 0xff]));

export function prefixOf(database: number): Buffer {
  return prefixes[database]!;
}

/** Whether `bytes[from..to)` begins with a database's prefix. Clients can't use such keys. */
export function hasPrefix(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
  if (to - from < prefixBytes || bytes[from] !== 0xff) return false;
  const prefix = prefixes[bytes[from + marker.length]!];
  if (prefix === undefined) return false;
  for (let i = 1; i < prefixBytes; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}

/** The database of the stored key `bytes[from..to)`. */
export function databaseOf(bytes: Uint8Array, from = 0, to: number = bytes.length): number {
  if (!hasPrefix(bytes, from, to)) return 0;
  const isBacked = to - from > prefixBytes && bytes[from + prefixBytes] === backedMark;
  return bytes[from + marker.length] || (isBacked ? backedDatabase : 0);
}

/** The database whose clear removes the key. Saved entries of backed caches go with database 0. */
export function clearingDatabaseOf(key: Buffer): number {
  return databaseOf(key) % databaseCount;
}

export function isBackedKey({ bytes, from, to }: { bytes: Uint8Array; from: number; to: number }): boolean {
  return bytes[from] === 0xff && databaseOf(bytes, from, to) === backedDatabase;
}

export function backedPrefixOf(name: string): Buffer {
  return Buffer.concat([prefixOf(0), Buffer.of(backedMark), Buffer.from(name), Buffer.of(backedMark)]);
}

/** This and the next function return a view of a part of a backed cache's stored key. */
export function backedNameOf(stored: Buffer): Buffer {
  return stored.subarray(prefixBytes + 1, stored.indexOf(backedMark, prefixBytes + 1));
}

export function backedKeyOf(stored: Buffer): Buffer {
  return stored.subarray(stored.indexOf(backedMark, prefixBytes + 1) + 1);
}

/** The key as reports show it: `name:key` for a backed cache, and otherwise without its database. */
export function shownKey(stored: Buffer): Buffer {
  if (databaseOf(stored) !== backedDatabase) return clientKey(stored);
  return Buffer.concat([backedNameOf(stored), Buffer.from(":"), backedKeyOf(stored)]);
}

export function storedKey(database: number, key: Buffer): Buffer {
  return database === 0 && key.length > 0 ? key : Buffer.concat([prefixOf(database), key]);
}

/** The inverse of {@link storedKey}; a view. */
export function clientKey(stored: Buffer): Buffer {
  return hasPrefix(stored) ? stored.subarray(prefixBytes) : stored;
}

export interface DatabaseSize {
  keys: number;
  withTtl: number;
}
