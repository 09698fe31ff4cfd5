/**
 * Lingering close, for error responses sent while the client may still be sending. Closing immediately would
 * make the kernel reset the connection, and the client would lose the response. Further input is therefore
 * read and discarded for a while.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { connectionOf } from "./http-connection.ts";
import { rawError, sendErrorUnended } from "./reply.ts";

/** Rejects a request whose body is still arriving. Closes the connection when the body ends, or after `lingerMs`. */
export function refuseBody(
  runtime: Runtime,
  lingerMs: number,
  req: IncomingMessage,
  res: ServerResponse,
  error: RingcacheError,
): void {
  sendErrorUnended(res, error, true);
  const timer = runtime.after(lingerMs, () => res.end());
  const finish = (): void => {
    timer.cancel();
    res.end();
  };
  if (req.readableEnded || req.destroyed) finish();
  else {
    req.on("end", finish);
    req.on("close", finish);
    req.resume();
  }
}

/** Translates an error from Node's HTTP parser or timeouts into the error to respond with. */
export function errorOfConnection(error: NodeJS.ErrnoException): RingcacheError {
  switch (error.code) {
    case "HPE_HEADER_OVERFLOW":
      return new RingcacheError("HEADERS_TOO_LARGE", "The request line and headers are larger than 256 KiB.");
    case "HPE_INVALID_URL":
      return new RingcacheError("URL_INVALID", "The URL has a byte that must be percent-encoded.");
    case "HPE_CHUNK_EXTENSIONS_OVERFLOW":
      return new RingcacheError("BODY_TOO_LARGE", "The extensions of a chunk are too large.");
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return new RingcacheError("HTTP_TIMEOUT", "The request wasn't received completely before the timeout.");
    default:
      return new RingcacheError("HTTP_INVALID", "The HTTP request is malformed.");
  }
}

/**
 * Sends an error and closes a connection whose input can no longer be parsed. Earlier pipelined requests are
 * answered first, so that the client doesn't attribute the error to one of them.
 */
export function refuseConnection(
  runtime: Runtime,
  lingerMs: number,
  socket: Socket,
  error: RingcacheError,
): void {
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  const response = connectionOf(socket).nextResponse;
  // An incomplete request is the one that failed to parse. A complete one is answered first.
  if (response !== undefined && (response.req.complete || response.headersSent)) {
    response.once("finish", () => refuseConnection(runtime, lingerMs, socket, error));
    return;
  }
  socket.end(rawError(error));
  const timer = runtime.after(lingerMs, () => socket.destroy());
  socket.on("close", () => timer.cancel());
  socket.on("end", () => socket.destroy());
  socket.resume();
}
