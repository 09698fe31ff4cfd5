/** The HTTP client of the commands that talk to a running cluster. */
import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { redactedUrl } from "../../config/variables/kinds.ts";
import { CommandError } from "../args/command-error.ts";
import { options, type Values } from "../args/options.ts";
import { printable } from "../terminal/printable.ts";
import type { Terminal } from "../terminal/terminal.ts";
import { readClientTls } from "./tls.ts";

/** A command's stdout and stderr. Each promise resolves once the text has been written. */
export interface Output {
  out(text: string | Buffer): Promise<void>;
  err(text: string): Promise<void>;
}

export interface ClientContext extends Output {
  readonly terminal: Terminal;
  readonly operands: readonly string[];
  readonly values: Values;
  readonly runtime: Runtime;
  /** Present if `values.url` and `values.user` belong to a client node in this process. No other node accepts that user. */
  readonly clientNode?: {
    readonly id: string;
    /** Names the cluster in messages, in place of the URL. */
    readonly target: string;
    /** Throws an {@link UnreachableError} unless a member answers in time. */
    reachMember(timeoutMs: number): Promise<void>;
  };
}

/** Prints a command's result as text or, with `--output json`, as one line of JSON. */
export function printResult({ out, values }: ClientContext, data: object, words: string): Promise<void> {
  return out(values.json ? `${JSON.stringify(data)}\n` : words);
}

export interface HttpReply {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
}

/** The connection failed or the request timed out. */
export class UnreachableError extends CommandError {
  /** If true, the node may still be processing the request. */
  readonly timedOut: boolean;

  constructor(message: string, timedOut: boolean, options: { cause?: unknown } = {}) {
    super(message, 1, options);
    this.timedOut = timedOut;
  }
}

export interface NodeRequestOptions {
  /** Status codes besides 200 that are not errors. */
  readonly accepted?: readonly number[];
  /** Default: `--url`. */
  readonly url?: string;
  /** Default: `--timeout`. */
  readonly timeoutMs?: number;
}

export interface RawResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export type RequestContext = Pick<ClientContext, "values" | "runtime" | "clientNode">;

/** Larger than any response from a node. */
const responseSizeBytesMax = 128 * 1024 * 1024;

/**
 * Sends a request and parses the JSON response; the timeout covers both. Throws a {@link CommandError} with
 * exit code 1 for an unexpected status, a missing response, or a server that isn't a ringcache node.
 */
export async function requestJson(
  context: RequestContext,
  method: string,
  path: string,
  options: NodeRequestOptions = {},
): Promise<HttpReply> {
  const { status, body } = await exchange(context, method, path, undefined, options);
  return parseJsonResponse(context, status, body, options);
}

/** Parses a node's JSON response. Throws like {@link requestJson}. */
export function parseJsonResponse(
  { values }: Pick<RequestContext, "values">,
  status: number,
  bytes: Buffer,
  { url = values.url, accepted = [] }: NodeRequestOptions = {},
): HttpReply {
  const body = parseObject(bytes.toString("utf8"));
  if (body === undefined) {
    throw new CommandError(
      `The server at ${redactedUrl(url)} is not a ringcache node (HTTP status ${status}).`,
      1,
    );
  }
  if (status !== 200 && !accepted.includes(status)) throw new CommandError(refusal(status, body), 1);
  return { status, body };
}

/** Sends a request with a raw body and returns the raw response. Throws a {@link CommandError} if none arrives. */
export async function exchange(
  { values, runtime, clientNode }: RequestContext,
  method: string,
  path: string,
  body?: Buffer,
  { url = values.url, timeoutMs = values.timeout }: NodeRequestOptions = {},
): Promise<RawResponse> {
  let timedOut = false;
  // Not `fetch`, which normalizes the path and would treat the key `..` as the parent segment.
  const isSecure = url.startsWith("https:");
  const request = isSecure ? httpsRequest : httpRequest;
  const { pathname } = new URL(url);
  const headers = {
    ...(body !== undefined && { "Content-Length": body.length }),
    ...(values.user !== "" && { Authorization: `Basic ${Buffer.from(values.user).toString("base64")}` }),
  };
  const target = { method, path: pathname.replace(/\/$/, "") + path, headers };
  const req = request(url, isSecure ? { ...target, ...(await readClientTls(values)) } : target);
  const timer = runtime.after(timeoutMs, () => {
    timedOut = true;
    req.destroy();
  });
  try {
    return await new Promise<RawResponse>((resolve, reject) => {
      req.on("error", reject);
      req.on("response", (response) => receive(response).then(resolve, reject));
      req.end(body);
    });
  } catch (error) {
    throw timedOut
      ? new UnreachableError(
          `No answer from ${clientNode?.target ?? redactedUrl(url)} within ${Math.ceil(timeoutMs)}ms.`,
          true,
        )
      : new UnreachableError(
          `No node can be reached at ${redactedUrl(url)}: ${reasonOf(error, isSecure)}.${adviceFor(url)}`,
          false,
          { cause: error },
        );
  } finally {
    timer.cancel();
  }
}

/** A hint for users who didn't set --url and may be running `ringcache dev`. */
function adviceFor(url: string): string {
  return url === options.url.default
    ? " Specify a node with --url; the first node of `ringcache dev` is at http://localhost:8081. For a cluster of applications, pass --coordination."
    : "";
}

async function receive(response: IncomingMessage): Promise<RawResponse> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    sizeBytes += chunk.length;
    if (sizeBytes > responseSizeBytesMax) throw new Error("the response is too large");
    chunks.push(chunk);
  }
  const { statusCode = 0, headers } = response;
  return { status: statusCode, headers, body: Buffer.concat(chunks) };
}

function refusal(status: number, body: HttpReply["body"]): string {
  const { code, message } = (body.error ?? {}) as { code?: unknown; message?: unknown };
  return typeof message === "string"
    ? `${message} (${code})`
    : `The node answered with HTTP status ${status}.`;
}

function parseObject(text: string): HttpReply["body"] | undefined {
  try {
    // The server may not be a real node, so every string is escaped before a command can print it.
    const value: unknown = JSON.parse(text, (_, part: unknown) =>
      typeof part === "string" ? printable(part) : part,
    );
    return typeof value === "object" && value !== null ? (value as HttpReply["body"]) : undefined;
  } catch {
    return undefined;
  }
}

/** Explains a connection error by its code, unwrapping its `cause` if it has one. */
function reasonOf(error: unknown, isSecure: boolean): string {
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  const { code } = cause as { code?: unknown };
  if (code === "ECONNREFUSED") return "the connection is refused";
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") return "the host name is unknown";
  const [, fault] = tlsFaults.find(([ending]) => String(code).endsWith(ending)) ?? [];
  if (fault !== undefined) return fault;
  if (code === "ECONNRESET") {
    const advice = isSecure
      ? "if the node requires a client certificate, set --tls-cert and --tls-key"
      : "if the node uses TLS, use an https:// URL";
    return `the connection was closed without an answer; ${advice}`;
  }
  return (messageOf(cause) || String(code)).replace(/\.$/, "");
}

const unsigned = "its certificate is not signed by a trusted CA; check --tls-ca";

/** Suffixes of Node and OpenSSL error codes, with an explanation for the user. */
const tlsFaults: readonly (readonly [ending: string, fault: string])[] = [
  ["DEPTH_ZERO_SELF_SIGNED_CERT", unsigned],
  ["SELF_SIGNED_CERT_IN_CHAIN", unsigned],
  ["UNABLE_TO_GET_ISSUER_CERT_LOCALLY", unsigned],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", unsigned],
  ["CERT_HAS_EXPIRED", "its certificate has expired"],
  ["WRONG_VERSION_NUMBER", "it doesn't use TLS; use an http:// URL"],
  ["ALERT_CERTIFICATE_REQUIRED", "it requires a client certificate; set --tls-cert and --tls-key"],
];
