/**
 * For release 0.3.0: sends messages that exceed NATS's payload limit in parts. The parts are consecutive on the channel
 * that carries all other messages, so each publisher's order is kept. A message that loses a part is dropped.
 *
 * A part is: u32 {@link marker} | message ID | u32 offset | u32 size of the message | bytes. Integers are big-endian.
 */
import type { Runtime } from "../../base/runtime.ts";
import { channelMessageBytesMax } from "../../coordination/coordination.ts";

/** A whole message begins with the length of its channel name, which is never this. */
const marker = 0x4000_0000;
const idBytes = 8;
const offsetAt = 4 + idBytes;
const sizeAt = offsetAt + 4;
const headerBytes = sizeAt + 4;
const contentBytesMax = channelMessageBytesMax - headerBytes;
const incompleteBytesMax = 128 * 1024 * 1024;
const incompleteMsMax = 30_000;

export function* partsOf(message: Buffer, runtime: Pick<Runtime, "randomBytes">): Generator<Buffer> {
  if (message.length <= channelMessageBytesMax) {
    yield message;
    return;
  }
  const header = Buffer.allocUnsafe(headerBytes);
  header.set(runtime.randomBytes(idBytes), header.writeUInt32BE(marker));
  header.writeUInt32BE(message.length, sizeAt);
  for (let offset = 0; offset < message.length; offset += contentBytesMax) {
    header.writeUInt32BE(offset, offsetAt);
    yield Buffer.concat([header, message.subarray(offset, offset + contentBytesMax)]);
  }
}

interface Incomplete {
  readonly parts: Buffer[];
  readonly startedAtMs: number;
  sizeBytes: number;
}

export class Reassembler {
  readonly #runtime: Pick<Runtime, "monotonicMs">;
  /** By message ID, oldest first. */
  readonly #incomplete = new Map<string, Incomplete>();
  #sizeBytes = 0;

  constructor(runtime: Pick<Runtime, "monotonicMs">) {
    this.#runtime = runtime;
  }

  /** Returns the message once it is whole. */
  receive(bytes: Buffer): Buffer | undefined {
    if (this.#incomplete.size > 0) this.#prune();
    if (bytes.length < headerBytes || bytes.readUInt32BE(0) !== marker) return bytes;
    const id = bytes.toString("latin1", 4, offsetAt);
    const message = this.#incomplete.get(id) ?? {
      parts: [],
      startedAtMs: this.#runtime.monotonicMs(),
      sizeBytes: 0,
    };
    if (bytes.readUInt32BE(offsetAt) !== message.sizeBytes) {
      this.#forget(id, message);
      return undefined;
    }
    const content = bytes.subarray(headerBytes);
    this.#incomplete.set(id, message);
    message.parts.push(content);
    message.sizeBytes += content.length;
    this.#sizeBytes += content.length;
    if (message.sizeBytes < bytes.readUInt32BE(sizeAt)) return undefined;
    this.#forget(id, message);
    return Buffer.concat(message.parts);
  }

  #prune(): void {
    const oldestMs = this.#runtime.monotonicMs() - incompleteMsMax;
    for (const [id, message] of this.#incomplete) {
      if (this.#sizeBytes <= incompleteBytesMax && message.startedAtMs >= oldestMs) return;
      this.#forget(id, message);
    }
  }

  #forget(id: string, { sizeBytes }: Incomplete): void {
    this.#incomplete.delete(id);
    this.#sizeBytes -= sizeBytes;
  }
}
