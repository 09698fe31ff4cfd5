/** Releases before 0.6.0 report near-cache hits as keys, each a u16 length and bytes. Throws a RangeError if truncated. */
export function legacyKeysIn(bytes: Buffer): Buffer[] {
  const keys: Buffer[] = [];
  for (let at = 0; at < bytes.length; ) {
    const from = at + 2;
    at = from + bytes.readUInt16BE(at);
    if (at > bytes.length) throw new RangeError("truncated key in a message");
    keys.push(bytes.subarray(from, at));
  }
  return keys;
}
