/**
 * Redis's numbered databases share one store. Keys of database 0 are stored as they are. The others get a prefix: FF,
 * "rcdb", the number, and the CRC16 of those six bytes. Its own CRC is zero and it has no brace, so keys keep their slots.
 * A stored key is never empty, so the empty key has a prefix in database 0 too.
 */
export const databaseCount = 16;
export const prefixBytes = 8;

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
  return hasPrefix(bytes, from, to) ? bytes[from + marker.length]! : 0;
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
