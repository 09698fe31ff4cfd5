/**
 * Handlers for entries: `/get`, `/set` and `/delete`, which use JSON, and `/entries/KEY`, which transfers raw
 * bytes.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { freeBuffer, ownsItsMemory } from "../../base/free-buffer.ts";
import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import type { OperationOf, ResultOf } from "../../engine/keyspace/operation.ts";
import {
  atomicBatchOf,
  Code,
  type Operation,
  ofKey,
  operation,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { hasMetadata, type Put, putOf } from "../../engine/operations/types/entries.ts";
import { isFailure, succeeded, wrongTypeError } from "../../engine/results/result.ts";
import { describeTuple } from "../../engine/results/tuples.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { Type } from "../../storage/extension.ts";
import { Span } from "../../storage/span.ts";
import { Kind } from "../../telemetry/metrics/operations.ts";
import type { Role } from "../../users/role.ts";
import type { BodyReader } from "../connection/body.ts";
import { roleFor } from "../connection/caller.ts";
import { codingOf } from "../connection/content-coding.ts";
import type { HttpResponse } from "../connection/http-connection.ts";
import {
  etagOf,
  failedHeader,
  isConditional,
  type Preconditions,
  preconditionFailed,
  preconditionsOf,
} from "../connection/preconditions.ts";
import { sendDeleted, sendError, sendNotAllowed, sendStored } from "../connection/reply.ts";
import { entryOptionsOf, keyOfPath, newSetBody, type SetRequest, setOfBody } from "../connection/request.ts";
import {
  sendNotModified,
  sendText,
  sendValue,
  sendValueHeaders,
  type ValueContext,
} from "../connection/value-reply.ts";
import { BoundedBytes } from "../json/bounded-bytes.ts";
import { readValue } from "./read-value.ts";
import { writeVersioned } from "./versioned-write.ts";

export interface EntryContext extends ValueContext {
  readonly service: CacheService;
  readonly bodies: BodyReader;
  /** Rejects a request whose body is still arriving, and closes its connection. */
  refuse(req: IncomingMessage, res: ServerResponse, error: RingcacheError): void;
  /** Sends the error response for an exception thrown by a route. */
  fail(res: ServerResponse, thrown: unknown): void;
}

export const entriesPath = "/entries/";
export const entryRoles: Readonly<Record<"GET" | "PUT" | "DELETE", Role>> = {
  GET: roleFor(Code.get),
  PUT: roleFor(Code.put),
  DELETE: roleFor(Code.delete),
};
const allow = "GET, HEAD, PUT, DELETE";

// The handlers need not check whether the client has disconnected, because Node discards such writes.

export function get(context: EntryContext, res: HttpResponse, key: Buffer): void {
  res.caller.requireKeyAccess(key);
  readValue(context.service, res, ofKey(Code.get, key), (error, value, node) => {
    if (error !== undefined) sendError(res, error, true);
    else if (isFailure(value)) sendError(res, wrongTypeError());
    else sendText(context, res, value?.buffer, node);
  });
}

export function remove(context: EntryContext, res: HttpResponse, key: Buffer): void {
  const { service, batcher } = context;
  res.caller.requireKeyAccess(key);
  if (isConditional(res.req)) {
    writeVersioned(service, key, preconditionsOf(res.req), () => ofKey(Code.delete, key)).then(
      ({ result, node }) => sendDeleted(batcher, res, result === 1, node),
      (thrown: unknown) => failOperation(context, res, thrown),
    );
    return;
  }
  service.execute(ofKey(Code.delete, key), (error, count, node) => {
    if (error === undefined) sendDeleted(batcher, res, count === 1, node);
    else sendError(res, error, true);
  });
}

export function set(context: EntryContext, req: IncomingMessage, res: HttpResponse, query: string): void {
  const body = newSetBody();
  context.bodies.read(req, body, (refused) => {
    if (refused !== undefined) {
      context.refuse(req, res, refused);
      return;
    }
    try {
      const request = setOfBody(body, query);
      res.caller.requireKeyAccess(request.key);
      if (isConditional(req)) storeVersioned(context, res, request, preconditionsOf(req));
      else store(context, res, writeOf(request));
    } catch (thrown) {
      context.fail(res, thrown);
    }
  });
}

/** `path` begins with {@link entriesPath}. Throws RingcacheErrors. */
export function handleEntry(
  context: EntryContext,
  req: IncomingMessage,
  res: HttpResponse,
  path: string,
  query: string,
): void {
  const key = keyOfPath(path, entriesPath.length);
  if (req.method === "GET" || req.method === "HEAD") {
    res.caller.requireRole(entryRoles.GET);
    getBytes(context, res, key);
  } else if (req.method === "PUT") {
    res.caller.requireRole(entryRoles.PUT);
    put(context, req, res, key, entryOptionsOf(query));
  } else if (req.method === "DELETE") {
    res.caller.requireRole(entryRoles.DELETE);
    remove(context, res, key);
  } else {
    const error = new RingcacheError("METHOD_NOT_ALLOWED", `${entriesPath}KEY supports only ${allow}.`);
    sendNotAllowed(res, error, allow);
  }
}

/** Reads only the metadata if the response may have no body. */
function getBytes(context: EntryContext, res: HttpResponse, key: Buffer, mayOmitValue = true): void {
  res.caller.requireKeyAccess(key);
  const preconditions = preconditionsOf(res.req);
  const isHead = res.req.method === "HEAD";
  const omitsValue = mayOmitValue && (isHead || preconditions.ifNoneMatch !== undefined);
  const value: OperationOf<"describe" | "get"> = omitsValue
    ? operation(Code.describe, [key], { valueBytes: 0 })
    : ofKey(Code.get, key);
  // A description doesn't count as a use of the entry.
  const use = omitsValue ? [ofKey(Code.exists, key)] : [];
  const read = atomicBatchOf([ofKey(Code.version, key), value, ...use, ofKey(Code.expiry, key)]);
  readValue(context.service, res, { ...read, kind: Kind.get }, (error, results, node) => {
    try {
      if (error !== undefined) throw error;
      const [version, found] = results;
      const expiry = results.at(-1) as ResultOf<"expiry">;
      // A 404 takes precedence over preconditions.
      if (found === null) return sendText(context, res, undefined, node);
      if (isFailure(found)) throw wrongTypeError();
      const { type, sizeBytes } =
        found instanceof Span ? { type: Type.string, sizeBytes: found.length } : describeTuple.decode(found);
      if (type !== Type.string) throw wrongTypeError();
      const entry = { etag: etagOf(context.service, succeeded(version)), ttlMs: succeeded(expiry), node };
      const failed = failedHeader(preconditions, entry.etag);
      if (failed === "If-Match") throw preconditionFailed(failed);
      if (failed === "If-None-Match") sendNotModified(res, entry);
      else if (isHead) sendValueHeaders(res, sizeBytes, entry);
      else if (found instanceof Span) sendValue(context, res, found.buffer, entry);
      // The connection holds back the requests that follow a conditional one, so none of them can have changed the entry.
      else getBytes(context, res, key, false);
    } catch (thrown) {
      failOperation(context, res, thrown);
    }
  });
}

function put(
  context: EntryContext,
  req: IncomingMessage,
  res: HttpResponse,
  key: Buffer,
  options: Put,
): void {
  res.caller.requireKeyAccess(key);
  const preconditions = preconditionsOf(req);
  const value = new BoundedBytes(valueSizeBytesMax);
  context.bodies.read(req, value, (refused) => {
    if (refused !== undefined) context.refuse(req, res, refused);
    else storeVersioned(context, res, { key, value: value.bytes(), options }, preconditions);
  });
}

/** A plain set where that suffices, because it is cheaper than a put. */
function writeOf({ key, value, options }: SetRequest, condition?: "present"): OperationOf<"set" | "put"> {
  if (condition === undefined && !hasMetadata(options)) return setOf(key, value, options.expiry ?? 0);
  return putOf(key, value, { ...options, if: condition });
}

function storeVersioned(
  context: EntryContext,
  res: HttpResponse,
  request: SetRequest,
  preconditions: Preconditions,
): void {
  writeVersioned(context.service, request.key, preconditions, (condition) =>
    writeOf(request, condition),
  ).then(
    ({ etag, node }) => {
      if (ownsItsMemory(request.value)) freeBuffer(request.value);
      // RFC 9110, section 9.3.4: no validator if the content was transformed.
      if (etag !== undefined && codingOf(res.req) === undefined) res.setHeader("ETag", etag);
      sendStored(context.batcher, res, node);
    },
    (thrown: unknown) => failOperation(context, res, thrown),
  );
}

export function failOperation(context: EntryContext, res: HttpResponse, thrown: unknown): void {
  if (thrown instanceof RingcacheError) sendError(res, thrown, true);
  else context.fail(res, thrown);
}

function store({ service, batcher }: EntryContext, res: HttpResponse, request: Operation): void {
  service.execute(request, (error, _result, node) => {
    if (error === undefined) sendStored(batcher, res, node);
    else sendError(res, error, true);
  });
}
