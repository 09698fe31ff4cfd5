/**
 * Reads a value once the node has the memory to send it. The size is guessed from the connection's last value. If the
 * value is larger and memory is short, it is discarded, and read again when its turn has come.
 */

import { freeBuffer } from "../../base/free-buffer.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import { unclaimedBytesMax } from "../../net/admission.ts";
import type { CacheService } from "../../node/cache-service.ts";
import type { Done } from "../../node/protocol/answers.ts";
import { Span } from "../../storage/span.ts";
import { connectionOf, type HttpResponse } from "../connection/http-connection.ts";

/** The result of `request` is the value, or the results of a batch with at most one value. */
export function readValue<R extends Result>(
  service: CacheService,
  res: HttpResponse,
  request: Request<R>,
  done: Done<R>,
): void {
  if (isAdmitted(service, res, request, done)) read(service, res, request, done);
}

function read<R extends Result>(
  service: CacheService,
  res: HttpResponse,
  request: Request<R>,
  done: Done<R>,
): void {
  service.execute(request, (error, result, node) => {
    const connection = connectionOf(res.req.socket);
    const value = valueIn(result);
    connection.lastValueBytes = value?.length ?? 0;
    if (isAdmitted(service, res, request, done)) done(error, result, node);
    // The response has a copy, if it needs one.
    if (value?.isOwn === true) freeBuffer(value.buffer);
  });
}

/** If it returns false, the value is read once there is memory. */
function isAdmitted<R extends Result>(
  service: CacheService,
  res: HttpResponse,
  request: Request<R>,
  done: Done<R>,
): boolean {
  const connection = connectionOf(res.req.socket);
  if (connection.lastValueBytes <= unclaimedBytesMax || !connection.hasOnlyReadsAfter(res)) return true;
  connection.holdLaterRequests(res);
  return connection
    .shareOf(res)
    .claim("value", connection.lastValueBytes, () => read(service, res, request, done));
}

function valueIn(result: Result): Span | undefined {
  const value: unknown = Array.isArray(result) ? result.find((one) => one instanceof Span) : result;
  return value instanceof Span ? value : undefined;
}
