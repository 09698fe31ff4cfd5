/** Answers: nearly every body is JSON, every answer has its exact length. */
import { type ServerResponse, STATUS_CODES } from "node:http";
import type { RingcacheError } from "../../base/errors.ts";
import type { Outbox } from "./outbox.ts";

export const contentType = "application/json; charset=utf-8";

/** No browser may take what it is sent for something else, such as a value for a page. */
export const noSniff = { "X-Content-Type-Options": "nosniff" } as const;
const asItIs = ["X-Content-Type-Options", "nosniff"] as const;

// Node reads these arrays within writeHead and doesn't keep them: one of each kind serves all answers.
const headers: string[] = [
  "Content-Type",
  contentType,
  "Content-Length",
  "",
  "Cache-Control",
  "no-store",
  ...asItIs,
];
const allowHeaders: string[] = ["Content-Type", contentType, "Content-Length", "", "Allow", "", ...asItIs];

/** A HEAD request gets the same headers; Node leaves the body out. */
export function sendJson(res: ServerResponse, status: number, body: string): void {
  headers[3] = String(Buffer.byteLength(body));
  res.writeHead(status, headers);
  res.end(body);
}

/** An answer that is of this moment only. */
export function sendReport(
  res: ServerResponse,
  body: string,
  headers: Readonly<Record<string, string>>,
): void {
  const length = String(Buffer.byteLength(body));
  const own = { "Content-Type": contentType, "Content-Length": length, "Cache-Control": "no-store" };
  res.writeHead(200, { ...own, ...noSniff, ...headers });
  res.end(body);
}

/** Prometheus's text format. */
export function sendMetrics(res: ServerResponse, body: string): void {
  const length = String(Buffer.byteLength(body));
  const type = "text/plain; version=0.0.4; charset=utf-8";
  const own = { "Content-Type": type, "Content-Length": length, "Cache-Control": "no-store" };
  res.writeHead(200, { ...own, ...noSniff });
  res.end(body);
}

/** For bodies that are known to be ASCII: one byte per character, nothing to count or transcode. */
export function sendAscii(res: ServerResponse, status: number, body: string): void {
  headers[3] = String(body.length);
  res.writeHead(status, headers);
  res.end(body, "latin1");
}

/** `operation`: the error of an operation, so that the caller is told whether it may have taken effect. */
export function errorBody(error: RingcacheError, operation = false): string {
  const { code, message } = error;
  return JSON.stringify({ error: operation ? { code, message, outcome: error.outcome } : { code, message } });
}

export function sendError(res: ServerResponse, error: RingcacheError, operation = false): void {
  if (error.status === 401) res.setHeader("WWW-Authenticate", challengeFor(res.req.headers["user-agent"]));
  sendJson(res, error.status, errorBody(error, operation && error.status >= 500));
}

/** A browser would ask for the password by itself, over the page that does. */
function challengeFor(agent = ""): string {
  return agent.startsWith("Mozilla/")
    ? 'Bearer realm="ringcache"'
    : 'Basic realm="ringcache", charset="UTF-8"';
}

export function sendNotAllowed(res: ServerResponse, error: RingcacheError, allow: string): void {
  const body = errorBody(error);
  allowHeaders[3] = String(Buffer.byteLength(body));
  allowHeaders[5] = allow;
  res.writeHead(error.status, allowHeaders);
  res.end(body);
}

/** Sends the whole answer but leaves it open, so that Node doesn't close the connection under a client that sends. */
export function sendErrorUnended(res: ServerResponse, error: RingcacheError, operation: boolean): void {
  const body = errorBody(error, operation && error.status >= 500);
  res.writeHead(error.status, [
    "Content-Type",
    contentType,
    "Content-Length",
    String(Buffer.byteLength(body)),
    "Connection",
    "close",
    ...(error.code === "ENCODING_UNSUPPORTED" ? ["Accept-Encoding", "gzip, deflate"] : []),
    ...asItIs,
  ]);
  res.write(body);
}

/** An answer for a connection that has no request object: the bytes on it were not HTTP. */
export function rawError(error: RingcacheError): string {
  const body = errorBody(error);
  return (
    `HTTP/1.1 ${error.status} ${STATUS_CODES[error.status]}\r\nContent-Type: ${contentType}\r\n` +
    `Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n${asItIs.join(": ")}\r\n\r\n${body}`
  );
}

// Nearly all answers name the same node: its JSON is kept.
let lastNode: string | undefined;
let lastNodeJson = "";

export function nodeJson(node: string): string {
  if (node !== lastNode) {
    lastNode = node;
    lastNodeJson = JSON.stringify(node);
  }
  return lastNodeJson;
}

export function sendStored(outbox: Outbox, res: ServerResponse, node: string): void {
  outbox.add(res, 200, `{"success":true,"node":${nodeJson(node)}}`, sendJson);
}

export function sendDeleted(outbox: Outbox, res: ServerResponse, isDeleted: boolean, node: string): void {
  outbox.add(res, 200, `{"deleted":${isDeleted},"node":${nodeJson(node)}}`, sendJson);
}
