/** Parses keys, options and values from a request's URL and body. Invalid input throws a `RingcacheError`. */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { keySizeBytesMax, noBytes, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import type { Put } from "../../engine/operations/types/entries.ts";
import { parseBoolean } from "../../input/choice.ts";
import { parseSeconds, timestampFrom } from "../../input/duration.ts";
import { hasPrefix } from "../../storage/databases.ts";
import { tagBytesMax, tagsMax } from "../../storage/extension.ts";
import type { BoundedBytes } from "../json/bounded-bytes.ts";
import { isNull, type JsonField, JsonFields } from "../json/json-fields.ts";
import { hexDigit } from "../json/json-string.ts";

/** The maximum length of a duration field. Further digits couldn't change a number of seconds. */
const ttlCharsMax = 1_024;

const ampersand = 0x26;
const percent = 0x25;
const plus = 0x2b;
const space = 0x20;

/**
 * Fast path for a plain ASCII key that extends from `start`, just after `key=`, to the end of the URL. Node
 * provides the URL with one character per byte, so it needs no decoding. Returns undefined for anything that
 * needs {@link keyOfQuery}.
 */
export function keyOfPlainTail(url: string, start: number): Buffer | undefined {
  const length = url.length;
  if (length === start || length - start > keySizeBytesMax) return undefined;
  for (let i = start; i < length; i++) {
    const char = url.charCodeAt(i);
    if (char === percent || char === plus || char === ampersand || char > 0x7f) return undefined;
  }
  return Buffer.from(url.slice(start), "latin1");
}

/**
 * Returns the first `key` parameter of a query (without its `?`), decoded as
 * `application/x-www-form-urlencoded`: `+` is a space and `%XX` a byte. Node's parser admits only ASCII.
 * Throws URL_INVALID, KEY_MISSING and KEY_TOO_LONG.
 */
export function keyOfQuery(query: string): Buffer {
  return checkKey(parametersOf(query, "key")[0] ?? noBytes);
}

/** Parses a boolean parameter: false if absent, true if it has no value. Throws URL_INVALID and FIELD_INVALID. */
export function booleanOfQuery(query: string, name: string): boolean {
  const text = parametersOf(query, name)[0]?.toString() ?? "false";
  const value = text === "" || parseBoolean(text);
  if (value === undefined) throw new RingcacheError("FIELD_INVALID", `"${name}" must be true or false.`);
  return value;
}

/** Parses an integer parameter, which defaults to 0. Throws URL_INVALID and FIELD_INVALID. */
export function integerOfQuery(query: string, name: string, max: number): number {
  const text = parametersOf(query, name)[0]?.toString() ?? "0";
  if (/^\d+$/.test(text) && Number(text) <= max) return Number(text);
  throw new RingcacheError("FIELD_INVALID", `"${name}" must be a whole number from 0 to ${max}.`);
}

const entryParameters = ["ttl", "stale", "tag", "tags"];

/** Throws BODY_NOT_JSON, and FIELD_INVALID for a field that isn't among `known`. */
export function endBody(body: JsonFields, known: ReadonlyMap<string, number>): void {
  body.end();
  if (body.error !== undefined) throw new RingcacheError("BODY_NOT_JSON", body.error);
  if (body.unknownName !== undefined) throw unknownField(body.unknownName, [...known.keys()]);
}

function unknownField(name: string, known: readonly string[]): RingcacheError {
  return new RingcacheError(
    "FIELD_INVALID",
    `${described(name)} is unknown. Valid names: ${known.join(", ")}.`,
  );
}

/** An entry's `ttl`, `stale` and tags. A time in the body overrides the query's; tags add up. Throws URL_INVALID, FIELD_INVALID and TTL_INVALID. */
export function entryOptionsOf(query: string, body?: JsonFields): Put {
  for (const parameter of query === "" ? [] : new URLSearchParams(query).keys()) {
    if (!entryParameters.includes(parameter.toLowerCase().replace("[]", "")))
      throw unknownField(parameter, entryParameters);
  }
  const expiry = expiryOfQuery(query, body);
  const staleMs = -expiryOf(secondsOf("stale", query, body));
  const tags = [...tagsOfQuery(query), ...tagsOfField(body?.get("tag")), ...tagsOfField(body?.get("tags"))];
  if (tags.length > tagsMax || tags.some(({ length }) => length === 0 || length > tagBytesMax))
    throw invalidTags();
  return { expiry, ...(staleMs > 0 && { staleMs }), ...(tags.length > 0 && { tags }) };
}

/** Throws URL_INVALID, FIELD_INVALID and TTL_INVALID. */
export function expiryOfQuery(query: string, body?: JsonFields): number {
  return expiryOf(secondsOf("ttl", query, body));
}

function tagsOfQuery(query: string): Buffer[] {
  if (query === "") return [];
  const listed = parametersOf(query, "tags").flatMap((list) => list.toString().split(","));
  return [
    // Arrays as axios, jQuery and PHP encode them.
    ...["tag", "tag[]", "tags[]"].flatMap((name) => parametersOf(query, name)),
    ...listed.filter((tag) => tag !== "").map((tag) => Buffer.from(tag.trim())),
  ];
}

function tagsOfField(field: JsonField | undefined): Buffer[] {
  if (field === undefined || isNull(field)) return [];
  return (field.items ?? [field]).map(({ type, bytes, hasLoneSurrogate }) => {
    if (type !== "string" || bytes.isTruncated || hasLoneSurrogate) throw invalidTags();
    return bytes.bytes();
  });
}

function invalidTags(): RingcacheError {
  return new RingcacheError(
    "FIELD_INVALID",
    `An entry can have up to ${tagsMax} tags, each a string of 1 to ${tagBytesMax} bytes.`,
  );
}

/** 0 if none is given. */
function secondsOf(name: string, query: string, body: JsonFields | undefined): number {
  const field = body?.get(name);
  const text = field === undefined || isNull(field) ? parametersOf(query, name)[0] : field.bytes.bytes();
  const seconds = text === undefined ? 0 : parseSeconds(text.toString("latin1"));
  if (!Number.isNaN(seconds) && !field?.bytes.isTruncated) return seconds;
  throw new RingcacheError(
    "FIELD_INVALID",
    `The ${name} must be a number of seconds or a duration such as "10m".`,
  );
}

/** Returns all values of the parameter, with case-insensitive matches after exact ones. Throws URL_INVALID. */
export function parametersOf(query: string, wanted: string): Buffer[] {
  if (query === "") return [];
  const found: Buffer[] = [];
  const inOtherCase: Buffer[] = [];
  for (let start = 0; start <= query.length;) {
    const end = indexOfOrEnd(query, "&", start, query.length);
    const nameEnd = indexOfOrEnd(query, "=", start, end);
    const name = decodeForm(query, start, nameEnd).toString("latin1");
    const value = decodeForm(query, Math.min(nameEnd + 1, end), end);
    if (name.toLowerCase() === wanted) (name === wanted ? found : inOtherCase).push(value);
    start = end + 1;
  }
  return found.concat(inOtherCase);
}

function indexOfOrEnd(text: string, char: string, start: number, end: number): number {
  const at = text.indexOf(char, start);
  return at === -1 || at > end ? end : at;
}

/**
 * Percent-decodes the path from `start`. The key may contain any bytes, including slashes. Throws
 * URL_INVALID, KEY_INVALID, KEY_MISSING and KEY_TOO_LONG.
 */
export function keyOfPath(path: string, start: number): Buffer {
  return checkKey(decodePercent(path, start, path.length, plus));
}

/** Throws URL_INVALID. */
function decodeForm(text: string, start: number, end: number): Buffer {
  const decoded = decodePercent(text, start, end, space);
  if (!isUtf8(decoded)) throw new RingcacheError("URL_INVALID", "The query string isn't UTF-8.");
  return decoded;
}

/** `plusMeans` is the byte that `+` decodes to: itself or a space. Throws URL_INVALID. */
function decodePercent(text: string, start: number, end: number, plusMeans: number): Buffer {
  const bytes = Buffer.allocUnsafe(end - start);
  let size = 0;
  for (let i = start; i < end; i++) {
    let byte = text.charCodeAt(i);
    if (byte === plus) byte = plusMeans;
    else if (byte === percent) {
      const high = i + 2 < end ? hexDigit(text.charCodeAt(i + 1)) : -1;
      const low = i + 2 < end ? hexDigit(text.charCodeAt(i + 2)) : -1;
      if (high < 0 || low < 0) {
        throw new RingcacheError("URL_INVALID", "The URL has a % that isn't followed by two hex digits.");
      }
      byte = high * 16 + low;
      i += 2;
    }
    bytes[size++] = byte;
  }
  return bytes.subarray(0, size);
}

function checkKey(key: Buffer): Buffer {
  if (key.length === 0) throw new RingcacheError("KEY_MISSING", "The key is missing or empty.");
  if (key.length > keySizeBytesMax) throw keyTooLong(key.length);
  if (hasPrefix(key))
    throw new RingcacheError("KEY_INVALID", "This key prefix is reserved for internal use.");
  return key;
}

function keyTooLong(sizeBytes: number): RingcacheError {
  return new RingcacheError(
    "KEY_TOO_LONG",
    `The key is ${sizeBytes} bytes of UTF-8; the limit is ${keySizeBytesMax}.`,
  );
}

/** The body fields of `POST /set`, with the maximum bytes kept of each. */
const setFields: ReadonlyMap<string, number> = new Map([
  ["key", keySizeBytesMax],
  ["value", valueSizeBytesMax],
  ["ttl", ttlCharsMax],
  ["stale", ttlCharsMax],
  ["tag", tagBytesMax],
  ["tags", tagBytesMax],
]);

/** The number of array elements kept: one more than allowed, so that an excess is detected. */
const setArrays: ReadonlyMap<string, number> = new Map([
  ["tag", tagsMax + 1],
  ["tags", tagsMax + 1],
]);

export interface SetRequest {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly options: Put;
}

/** Creates the parser for the body of a `POST /set`. */
export function newSetBody(): JsonFields {
  return new JsonFields(setFields, setArrays);
}

/**
 * Extracts the entry from the complete body and the query of a `POST /set`.
 * Throws BODY_NOT_JSON, KEY_MISSING, KEY_TOO_LONG, FIELD_INVALID, VALUE_TOO_LARGE and TTL_INVALID.
 */
export function setOfBody(body: JsonFields, query: string): SetRequest {
  endBody(body, setFields);
  const key = body.get("key");
  if (key === undefined || (key.type === "string" && key.bytes.sizeBytes === 0)) checkKey(noBytes);
  const keyBytes = textOf("key", key);
  if (keyBytes.isTruncated) throw keyTooLong(keyBytes.sizeBytes);
  const value = textOf("value", body.get("value"));
  if (value.isTruncated) throw valueTooLarge(value.sizeBytes);
  return { key: keyBytes.bytes(), value: value.bytes(), options: entryOptionsOf(query, body) };
}

export function valueTooLarge(sizeBytes: number): RingcacheError {
  return new RingcacheError(
    "VALUE_TOO_LARGE",
    `The value is ${sizeBytes} bytes; the limit is ${valueSizeBytesMax}.`,
  );
}

function textOf(name: string, field: JsonField | undefined): BoundedBytes {
  if (field?.type !== "string") {
    throw new RingcacheError("FIELD_INVALID", `The field "${name}" must be a string.`);
  }
  if (field.hasLoneSurrogate) {
    throw new RingcacheError("FIELD_INVALID", `The field "${name}" contains an unpaired surrogate.`);
  }
  return field.bytes;
}

/** Converts a TTL in seconds to an operation's expiry. 0 means no expiry, and a positive TTL is at least 1 ms. */
function expiryOf(ttl: number): number {
  if (!(ttl >= 0)) throw new RingcacheError("TTL_INVALID", "The ttl is negative.");
  if (ttl === 0) return 0;
  if (ttl >= timestampFrom)
    throw new RingcacheError(
      "TTL_INVALID",
      "The ttl is too large: it is a number of seconds, not a timestamp.",
    );
  return fromNow(Math.max(1, Math.round(ttl * 1000)));
}
