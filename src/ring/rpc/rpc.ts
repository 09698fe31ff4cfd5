/**
 * Encodes the calls between the members of a ring, and their replies. A payload is raw bytes or any JSON value. A call to a
 * key's owner includes the partition, so that a former owner refuses it and the caller retries with the new one.
 */
import { type ErrorCode, messageOf, type Outcome, RingcacheError } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/framing/frames.ts";

const Kind = { none: 0, bytes: 1, json: 2 } as const;
/** `thrown` and `failed` need `Feature.keyedCalls` at the caller, because earlier releases read them as `ok`. */
export const RpcStatus = {
  ok: 0,
  methodUnknown: 1,
  handlerFailed: 2,
  notOwner: 3,
  /** Like `handlerFailed`, with the error's name and code. */
  thrown: 4,
  /** The owner has ended the call with an error of its own. */
  failed: 5,
} as const;
const noPartition = 0xffff_ffff;
/** The maximum length of a method's name, in UTF-8 bytes. */
export const methodSizeBytesMax = 255;
const callHeaderBytes = 6;
const keyHeaderBytes = 21;
/** The maximum payload of a call or reply, so that it fits in a peer message together with its header. */
export const rpcPayloadSizeBytesMax: number = payloadSizeBytesMax - callHeaderBytes - methodSizeBytesMax;
const noBytes = Buffer.alloc(0);

/** Encodes a payload as its kind and its bytes. Throws VALUE_TOO_LARGE before any copy is made. */
function encodePayload(payload: unknown): [kind: number, bytes: Uint8Array] {
  if (payload === undefined) return [Kind.none, noBytes];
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

/** Throws FIELD_INVALID. */
export function methodBytesOf(method: string): Buffer {
  const name = Buffer.from(method);
  if (name.length > 0 && name.length <= methodSizeBytesMax) return name;
  throw new RingcacheError("FIELD_INVALID", `a method name must be 1 to ${methodSizeBytesMax} bytes`);
}

/** Format: u8 payload kind, u32 partition, u8 method length, method, payload. The first `at` bytes are left free. */
export function encodeCall(
  method: string,
  payload: unknown,
  partition: number = noPartition,
  at = 0,
): Buffer {
  const name = methodBytesOf(method);
  const [kind, bytes] = encodePayload(payload);
  const frame = Buffer.allocUnsafe(at + callHeaderBytes + name.length + bytes.length);
  frame.writeUInt8(kind, at);
  frame.writeUInt32BE(partition, at + 1);
  frame.writeUInt8(name.length, at + 5);
  frame.set(name, at + callHeaderBytes);
  frame.set(bytes, at + callHeaderBytes + name.length);
  return frame;
}

export interface DecodedCall {
  readonly method: string;
  /** Undefined if the call is addressed to the node. */
  readonly partition: number | undefined;
  readonly payload: unknown;
}

/** Throws if the frame is malformed. */
export function decodeCall(frame: Buffer): DecodedCall {
  const partition = frame.readUInt32BE(1);
  const nameEnd = callHeaderBytes + frame.readUInt8(5);
  return {
    method: frame.toString("utf8", callHeaderBytes, nameEnd),
    partition: partition === noPartition ? undefined : partition,
    payload: decodePayload(frame[0]!, frame.subarray(nameEnd)),
  };
}

/** What one attempt of a keyed call tells the owner. */
export interface Attempt {
  /** The ownership epoch to which the call is addressed. It starts in no other. */
  readonly since: number;
  /** How long the call may wait for its start. */
  readonly waitMs: number;
  /** Whether a running handler has made the call. */
  readonly isNested: boolean;
}

/**
 * Format: u8 nested, f64 since, f64 wait, u32 key length, key, and a call as in {@link encodeCall}. The first three are
 * written by {@link setAttempt}. Needs `Feature.keyedCalls` at the receiver.
 */
export function encodeKeyedCall(
  key: Uint8Array,
  method: string,
  payload: unknown,
  partition: number,
): Buffer {
  const frame = encodeCall(method, payload, partition, keyHeaderBytes + key.length);
  frame.writeUInt32BE(key.length, 17);
  frame.set(key, keyHeaderBytes);
  return frame;
}

export function setAttempt(frame: Buffer, { isNested, since, waitMs }: Attempt): void {
  frame.writeUInt8(isNested ? 1 : 0, 0);
  frame.writeDoubleBE(since, 1);
  frame.writeDoubleBE(waitMs, 9);
}

export function attemptOf(frame: Buffer): Attempt {
  return { isNested: frame[0] === 1, since: frame.readDoubleBE(1), waitMs: frame.readDoubleBE(9) };
}

/** The key of a keyed call, and the rest of it. Both are views. */
export function splitKeyedCall(frame: Buffer): [key: Buffer, call: Buffer] {
  const keyEnd = keyHeaderBytes + frame.readUInt32BE(17);
  return [frame.subarray(keyHeaderBytes, keyEnd), frame.subarray(keyEnd)];
}

export function encodeAnswer(status: number, payload?: unknown): Buffer {
  const [kind, bytes] = encodePayload(payload);
  const frame = Buffer.allocUnsafe(2 + bytes.length);
  frame.writeUInt8(status, 0);
  frame.writeUInt8(kind, 1);
  frame.set(bytes, 2);
  return frame;
}

interface SentError {
  readonly message: string;
  readonly name?: string;
  readonly code?: string | number;
  readonly outcome?: Outcome;
}

/** The reply with the status `thrown`. */
export function encodeThrown(thrown: unknown): Buffer {
  const { name, code }: { name?: unknown; code?: unknown } = Object(thrown);
  return encodeAnswer(RpcStatus.thrown, {
    message: messageOf(thrown),
    ...(typeof name === "string" && { name }),
    ...((typeof code === "string" || typeof code === "number") && { code }),
  } satisfies SentError);
}

/** The reply with the status `failed`. */
export function encodeFailure({ message, code, outcome }: RingcacheError): Buffer {
  return encodeAnswer(RpcStatus.failed, { message, code, outcome } satisfies SentError);
}

export function methodUnknownError(method: string, node: string): RingcacheError {
  return new RingcacheError("METHOD_UNKNOWN", `node "${node}" has no handler for "${method}"`);
}

/**
 * Decodes a reply. The caller must handle `notOwner`. Throws METHOD_UNKNOWN, HANDLER_FAILED with the remote handler's
 * message, and the owner's own errors.
 */
export function decodeAnswer(
  frame: Buffer,
  method: string,
  node: string,
): { notOwner: boolean; payload: unknown } {
  const status = frame[0];
  const payload = decodePayload(frame[1] ?? Kind.none, frame.subarray(2));
  if (status === RpcStatus.ok || status === RpcStatus.notOwner)
    return { notOwner: status === RpcStatus.notOwner, payload };
  if (status === RpcStatus.methodUnknown) throw methodUnknownError(method, node);
  if (status === RpcStatus.handlerFailed)
    throw new RingcacheError("HANDLER_FAILED", String(payload), { outcome: "unknown" });
  const { message, outcome = "unknown", ...details } = payload as SentError;
  if (status === RpcStatus.failed) throw new RingcacheError(details.code as ErrorCode, message, { outcome });
  const cause = Object.assign(new Error(message), details);
  throw new RingcacheError("HANDLER_FAILED", message, { cause, outcome });
}
