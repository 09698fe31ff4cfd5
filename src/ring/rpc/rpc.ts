/**
 * Encodes the calls between the members of a ring, and their replies. A payload is raw bytes, JSON or a structured clone.
 * A call to a key's owner includes the partition, so that a former owner refuses it and the caller retries with the new one.
 */

import { isUtf8 } from "node:buffer";
import { type ErrorCode, messageOf, type Outcome, RingcacheError } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/framing/frames.ts";
import { deserializeClone, serializeClone } from "./clones.ts";

const Kind = { none: 0, bytes: 1, json: 2, clone: 3 } as const;
/** Don't reuse a number that is missing here. */
export const RpcStatus = {
  ok: 0,
  notOwner: 3,
  /** The handler has thrown. The payload has the error's fields. */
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

/** What a payload that JSON would alter becomes. */
export type Encoding = "json" | "clone";

/** Throws FIELD_INVALID, and VALUE_TOO_LARGE before bytes are copied. */
function serialize(payload: unknown, encoding: Encoding): { kind: number; data: Uint8Array | string } {
  if (payload === undefined) return { kind: Kind.none, data: "" };
  if (payload instanceof Uint8Array && (encoding === "json" || Buffer.isBuffer(payload)))
    return { kind: Kind.bytes, data: payload };
  try {
    const isJson = encoding === "json" || typeof payload === "function";
    const data = isJson ? JSON.stringify(payload) : serializeClone(payload, checkSize);
    if (data === undefined) throw new TypeError("it has no JSON form");
    return { kind: typeof data === "string" ? Kind.json : Kind.clone, data };
  } catch (cause) {
    if (cause instanceof RingcacheError) throw cause;
    const message = `a payload or result can't be serialized: ${messageOf(cause)}`;
    throw new RingcacheError("FIELD_INVALID", message, { cause });
  }
}

/** Allocates a frame whose payload begins at `at`, and has its kind at `kindAt`. */
function frameOf(payload: unknown, encoding: Encoding, kindAt: number, at: number): Buffer {
  const { kind, data } = serialize(payload, encoding);
  const sizeBytes = Buffer.byteLength(data);
  checkSize(sizeBytes);
  const frame = Buffer.allocUnsafe(at + sizeBytes);
  if (typeof data === "string") frame.write(data, at);
  else frame.set(data, at);
  frame[kindAt] = kind;
  return frame;
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= rpcPayloadSizeBytesMax) return;
  const message = `a call or its result has ${sizeBytes} bytes; at most ${rpcPayloadSizeBytesMax} can be sent`;
  throw new RingcacheError("VALUE_TOO_LARGE", message);
}

function decodePayload(kind: number | undefined, frame: Buffer, at: number): unknown {
  if (kind === Kind.bytes) return Buffer.from(frame.subarray(at));
  if (kind === Kind.clone) return deserializeClone(frame.subarray(at));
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
  encoding: Encoding = "json",
): Buffer {
  const nameBytes = methodSizeOf(method);
  const frame = frameOf(payload, encoding, at, at + callHeaderBytes + nameBytes);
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

/** The payload as it would arrive in the encoding `json`. Throws FIELD_INVALID and VALUE_TOO_LARGE. */
export function asJsonPayload(payload: unknown): unknown {
  const frame = frameOf(payload, "json", 0, 1);
  return decodePayload(frame[0], frame, 1);
}

/** Whether the payload of the call that begins at `at` is a structured clone. */
export function hasClone(frame: Buffer, at: number): boolean {
  return frame[at] === Kind.clone;
}

export const depthMax = 127;
/** Always set, because an owner of 0.10.0 answers with JSON otherwise. */
const readsClonesBit = 128;

/** What one attempt of a keyed call tells the owner. */
export interface Attempt {
  /** The ownership epoch to which the call is addressed. It starts in no other. */
  readonly ownershipEpoch: number;
  /** How long the call may wait for its start. */
  readonly waitMs: number;
  /** How many running handlers have led to the call, up to {@link depthMax}. A nested call has at least 1. */
  readonly depth: number;
}

/**
 * Format: u8 depth and {@link readsClonesBit}, f64 since, f64 wait, u32 key length, key, and a call as in {@link encodeCall}. The first three are
 * written by {@link setAttempt}.
 */
export function encodeKeyedCall(
  key: Uint8Array,
  method: string,
  payload: unknown,
  partition: number,
): Buffer {
  const frame = encodeCall(method, payload, partition, keyHeaderBytes + key.length, "clone");
  frame.writeUInt32BE(key.length, 17);
  frame.set(key, keyHeaderBytes);
  return frame;
}

export function setAttempt(frame: Buffer, { depth, ownershipEpoch, waitMs }: Attempt): void {
  frame.writeUInt8(depth | readsClonesBit, 0);
  frame.writeDoubleBE(ownershipEpoch, 1);
  frame.writeDoubleBE(waitMs, 9);
}

export function attemptOf(frame: Buffer): Attempt {
  return {
    depth: frame.readUInt8(0) & depthMax,
    ownershipEpoch: frame.readDoubleBE(1),
    waitMs: frame.readDoubleBE(9),
  };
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
export function encodeAnswer(status: number, payload?: unknown, encoding: Encoding = "json"): Buffer {
  const frame = frameOf(payload, encoding, 1, 2);
  frame[0] = status;
  return frame;
}

interface SentError {
  readonly message: string;
  readonly code?: string;
  readonly outcome?: Outcome;
}

/** The reply with the status `thrown`. It has the error's primitive fields, because others may lead to sockets. */
export function encodeThrown(thrown: unknown): Buffer {
  // The exception of a nested call passes through the handlers that don't catch it.
  if (thrown instanceof RingcacheError && thrown.code === "HANDLER_FAILED" && thrown.cause !== undefined)
    return encodeThrown(thrown.cause);
  const error: Record<string, unknown> = typeof thrown === "object" ? Object(thrown) : {};
  const fields = Object.entries({ ...error, name: error.name, code: error.code, stack: error.stack });
  const sent = fields.filter(([, value]) => ["string", "number", "boolean"].includes(typeof value));
  return encodeAnswer(RpcStatus.thrown, {
    ...Object.fromEntries(sent),
    message: messageOf(thrown),
    outcome: undefined,
  });
}

/** The reply with the status `failed`. */
export function encodeFailure({ message, code, outcome }: RingcacheError): Buffer {
  return encodeAnswer(RpcStatus.failed, { message, code, outcome } satisfies SentError);
}

export function methodUnknownError(method: string, node: string): RingcacheError {
  return new RingcacheError("METHOD_UNKNOWN", `node "${node}" has no handler for "${method}"`);
}

/**
 * Decodes a reply. The caller must handle `notOwner`. Throws HANDLER_FAILED with the remote handler's message, and the owner's
 * own errors, such as METHOD_UNKNOWN.
 */
export function decodeAnswer(frame: Buffer): { notOwner: boolean; payload: unknown } {
  const status = frame[0];
  const payload = decodePayload(frame[1], frame, 2);
  if (status === RpcStatus.ok || status === RpcStatus.notOwner)
    return { notOwner: status === RpcStatus.notOwner, payload };
  const { message, outcome = "unknown", ...details } = payload as SentError;
  if (status === RpcStatus.failed) throw new RingcacheError(details.code as ErrorCode, message, { outcome });
  const cause = Object.assign(new Error(message), details);
  throw new RingcacheError("HANDLER_FAILED", message, { cause, outcome });
}
