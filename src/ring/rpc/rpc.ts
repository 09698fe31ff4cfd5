/**
 * Encodes the calls between the members of a ring, and their replies. A payload is raw bytes or any JSON value. A call to a
 * key's owner includes the partition, so that a former owner refuses it and the caller retries with the new one.
 */
import { isUtf8 } from "node:buffer";
import { type ErrorCode, messageOf, type Outcome, RingcacheError } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/framing/frames.ts";

const Kind = { none: 0, bytes: 1, json: 2 } as const;
/** Only 0.9.0 sends `methodUnknown` and `handlerFailed`, to a caller whose record it hasn't seen yet. */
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

/** A payload that is ready to be written: nothing, its bytes, or its JSON text. */
type Serialized = Uint8Array | string | undefined;

/** Throws FIELD_INVALID. */
function serialize(payload: unknown): Serialized {
  if (payload === undefined || payload instanceof Uint8Array) return payload;
  const text = JSON.stringify(payload);
  if (text !== undefined) return text;
  throw new RingcacheError("FIELD_INVALID", "a payload must be bytes or a JSON value");
}

/** Allocates a frame whose payload begins at `at`, and has its kind at `kindAt`. Throws VALUE_TOO_LARGE before any copy is made. */
function frameOf(payload: Serialized, kindAt: number, at: number): Buffer {
  const sizeBytes = payload === undefined ? 0 : Buffer.byteLength(payload);
  checkSize(sizeBytes);
  const frame = Buffer.allocUnsafe(at + sizeBytes);
  if (typeof payload === "string") frame.write(payload, at);
  else if (payload !== undefined) frame.set(payload, at);
  frame[kindAt] = payload === undefined ? Kind.none : typeof payload === "string" ? Kind.json : Kind.bytes;
  return frame;
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= rpcPayloadSizeBytesMax) return;
  const message = `a call or its result has ${sizeBytes} bytes; at most ${rpcPayloadSizeBytesMax} can be sent`;
  throw new RingcacheError("VALUE_TOO_LARGE", message);
}

function decodePayload(kind: number | undefined, frame: Buffer, at: number): unknown {
  if (kind === Kind.bytes) return Buffer.from(frame.subarray(at));
  return kind === Kind.json ? JSON.parse(frame.toString("utf8", at)) : undefined;
}

/** Throws FIELD_INVALID. */
export function methodSizeOf(method: string): number {
  const sizeBytes = Buffer.byteLength(method);
  if (sizeBytes > 0 && sizeBytes <= methodSizeBytesMax) return sizeBytes;
  throw new RingcacheError("FIELD_INVALID", `a method name must be 1 to ${methodSizeBytesMax} bytes`);
}

/** Format: u8 payload kind, u32 partition, u8 method length, method, payload. The first `at` bytes are left free. */
export function encodeCall(
  method: string,
  payload: unknown,
  partition: number = noPartition,
  at = 0,
): Buffer {
  const nameBytes = methodSizeOf(method);
  const frame = frameOf(serialize(payload), at, at + callHeaderBytes + nameBytes);
  frame.writeUInt32BE(partition, at + 1);
  frame.writeUInt8(nameBytes, at + 5);
  frame.write(method, at + callHeaderBytes);
  return frame;
}

export interface DecodedCall {
  readonly method: string;
  /** Meaningless if the call is addressed to the node. */
  readonly partition: number;
  readonly payload: unknown;
}

/** Throws if the frame is malformed. */
export function decodeCall(frame: Buffer, at = 0): DecodedCall {
  const nameEnd = at + callHeaderBytes + frame.readUInt8(at + 5);
  return {
    method: frame.toString("utf8", at + callHeaderBytes, nameEnd),
    partition: frame.readUInt32BE(at + 1),
    payload: decodePayload(frame[at], frame, nameEnd),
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
 * written by {@link setAttempt}.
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

/** Where a keyed call's key ends, and the call begins. */
export function keyEndOf(frame: Buffer): number {
  return keyHeaderBytes + frame.readUInt32BE(17);
}

/** Begins the text of a key that isn't UTF-8. No decoded key contains a lone surrogate. */
export const binaryKeyMark = "\ud800";

/** The key of a keyed call, as a text that differs from that of any other key. */
export function keyTextOf(frame: Buffer): string {
  const end = keyEndOf(frame);
  const text = frame.toString("utf8", keyHeaderBytes, end);
  if (!text.includes("\ufffd") || isUtf8(frame.subarray(keyHeaderBytes, end))) return text;
  return binaryKeyMark + frame.toString("latin1", keyHeaderBytes, end);
}

/** Format: u8 status, u8 payload kind, payload. */
export function encodeAnswer(status: number, payload?: unknown): Buffer {
  const frame = frameOf(serialize(payload), 1, 2);
  frame[0] = status;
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
  const payload = decodePayload(frame[1], frame, 2);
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
