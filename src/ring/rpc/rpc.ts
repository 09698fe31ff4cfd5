/**
 * Encoding and dispatch of calls between the members of a ring. A payload is raw bytes or any JSON value. A call to a
 * key's owner includes the partition, so that a former owner refuses it and the caller retries with the new one.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/framing/frames.ts";
import type { IncomingRequest } from "../../peers/messages.ts";

export interface CallContext {
  /** The id of the calling node. */
  readonly from: string;
}

/** The caller and the handler agree on the types; the ring only carries the values. */
export type Handler<P = unknown, R = unknown> = (payload: P, context: CallContext) => R | Promise<R>;

const Kind = { none: 0, bytes: 1, json: 2 } as const;
export const RpcStatus = { ok: 0, methodUnknown: 1, handlerFailed: 2, notOwner: 3 } as const;
const noPartition = 0xffff_ffff;
/** The maximum length of a method's name, in UTF-8 bytes. */
export const methodSizeBytesMax = 255;
const callHeaderBytes = 6;
/** The maximum payload of a call or reply, so that it fits in a peer message together with its header. */
export const rpcPayloadSizeBytesMax: number = payloadSizeBytesMax - callHeaderBytes - methodSizeBytesMax;

/** Encodes a payload as its kind and its bytes. Throws VALUE_TOO_LARGE before any copy is made. */
function encodePayload(payload: unknown): [kind: number, bytes: Uint8Array] {
  if (payload === undefined) return [Kind.none, Buffer.alloc(0)];
  if (payload instanceof Uint8Array) {
    checkSize(payload.length);
    return [Kind.bytes, payload];
  }
  const text = JSON.stringify(payload);
  if (text === undefined)
    throw new RingcacheError("FIELD_INVALID", "a payload must be bytes or a JSON value");
  checkSize(Buffer.byteLength(text));
  return [Kind.json, Buffer.from(text)];
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= rpcPayloadSizeBytesMax) return;
  const message = `a call or its result has ${sizeBytes} bytes; at most ${rpcPayloadSizeBytesMax} can be sent`;
  throw new RingcacheError("VALUE_TOO_LARGE", message);
}

function decodePayload(kind: number, bytes: Buffer): unknown {
  if (kind === Kind.bytes) return Buffer.from(bytes);
  return kind === Kind.json ? JSON.parse(bytes.toString("utf8")) : undefined;
}

/** Format: u8 payload kind, u32 partition, u8 method length, method, payload. */
export function encodeCall(method: string, payload: unknown, partition: number = noPartition): Buffer {
  const name = Buffer.from(method);
  if (name.length === 0 || name.length > methodSizeBytesMax) {
    throw new RingcacheError("FIELD_INVALID", `a method name must be 1 to ${methodSizeBytesMax} bytes`);
  }
  const [kind, bytes] = encodePayload(payload);
  const frame = Buffer.allocUnsafe(callHeaderBytes + name.length + bytes.length);
  frame.writeUInt8(kind, 0);
  frame.writeUInt32BE(partition, 1);
  frame.writeUInt8(name.length, 5);
  frame.set(name, callHeaderBytes);
  frame.set(bytes, callHeaderBytes + name.length);
  return frame;
}

function encodeAnswer(status: number, payload: unknown): Buffer {
  const [kind, bytes] = encodePayload(payload);
  const frame = Buffer.allocUnsafe(2 + bytes.length);
  frame.writeUInt8(status, 0);
  frame.writeUInt8(kind, 1);
  frame.set(bytes, 2);
  return frame;
}

/**
 * Decodes a reply. The caller must handle `notOwner`. Throws METHOD_UNKNOWN, or HANDLER_FAILED with the
 * remote handler's message.
 */
export function decodeAnswer(
  frame: Buffer,
  method: string,
  node: string,
): { notOwner: boolean; payload: unknown } {
  const status = frame[0];
  const payload = decodePayload(frame[1] ?? Kind.none, frame.subarray(2));
  if (status === RpcStatus.methodUnknown) {
    throw new RingcacheError("METHOD_UNKNOWN", `node "${node}" has no handler for "${method}"`);
  }
  if (status === RpcStatus.handlerFailed) {
    throw new RingcacheError("HANDLER_FAILED", String(payload), { outcome: "unknown" });
  }
  return { notOwner: status === RpcStatus.notOwner, payload };
}

export class Handlers {
  readonly #handlers = new Map<string, Handler>();

  set(method: string, handler: Handler): void {
    this.#handlers.set(method, handler);
  }

  /** Runs a handler for a local call. */
  async run(method: string, payload: unknown, from: string, node: string): Promise<unknown> {
    const handler = this.#handlers.get(method);
    if (handler === undefined)
      throw new RingcacheError("METHOD_UNKNOWN", `node "${node}" has no handler for "${method}"`);
    return await handler(payload, { from });
  }

  /**
   * Serves one request from a peer. `owns` says whether this node serves the partition that the caller named.
   * A malformed request throws synchronously, never later, and the link must then be closed.
   */
  serve(request: IncomingRequest, owns: (partition: number) => boolean): void {
    const frame = request.payload;
    const kind = frame.readUInt8(0);
    const partition = frame.readUInt32BE(1);
    const nameEnd = callHeaderBytes + frame.readUInt8(5);
    const handler = this.#handlers.get(frame.toString("utf8", callHeaderBytes, nameEnd));
    if (partition !== noPartition && !owns(partition)) {
      request.reply(encodeAnswer(RpcStatus.notOwner, undefined));
    } else if (handler === undefined) {
      request.reply(encodeAnswer(RpcStatus.methodUnknown, undefined));
    } else void this.#answer(request, handler, kind, frame.subarray(nameEnd));
  }

  async #answer(request: IncomingRequest, handler: Handler, kind: number, payload: Buffer): Promise<void> {
    let answer: Buffer;
    try {
      answer = encodeAnswer(
        RpcStatus.ok,
        await handler(decodePayload(kind, payload), { from: request.from.id }),
      );
    } catch (error) {
      answer = encodeAnswer(RpcStatus.handlerFailed, messageOf(error));
    }
    request.reply(answer);
  }
}
