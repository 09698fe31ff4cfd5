/** What clients subscribe to and publish. Names are kept as latin-1 strings, with one character for each byte. */

/** `shards`: the sharded channels of Redis Cluster, which belong to a slot. */
export const kinds = ["channels", "patterns", "shards"] as const;
export type Kind = (typeof kinds)[number];

/** V8 doesn't hash the content of longer strings, so such names would collide in a Map; see `nameOf` for keys. */
export const channelBytesMax = 16_000;
export const longChannel: string = `ERR the channel name is longer than ${channelBytesMax} bytes`;

/** A kind and a name in one string. */
export function topicKey(kind: Kind, name: string): string {
  return String.fromCharCode(kinds.indexOf(kind)) + name;
}

export function parseTopicKey(key: string): [kind: Kind, name: string] {
  return [kinds[key.charCodeAt(0)]!, key.slice(1)];
}

export interface Publication {
  readonly channel: Buffer;
  readonly message: Buffer;
  readonly isShard: boolean;
}

const publicationHeaderBytes = 4;
/** Added to the length of a sharded channel's name. */
const shardBit = 0x8000_0000;

/** u32 length of the channel name, big-endian | channel name | message. */
export function encodePublication({ channel, message, isShard }: Publication): Buffer {
  const header = Buffer.allocUnsafe(publicationHeaderBytes);
  header.writeUInt32BE(channel.length + (isShard ? shardBit : 0));
  return Buffer.concat([header, channel, message]);
}

/** Returns views of `bytes`. */
export function decodePublication(bytes: Buffer): Publication {
  const length = bytes.readUInt32BE(0);
  const isShard = length >= shardBit;
  const end = publicationHeaderBytes + (isShard ? length - shardBit : length);
  return { channel: bytes.subarray(publicationHeaderBytes, end), message: bytes.subarray(end), isShard };
}
