/** One request to a node's HTTP door, for the commands that ask a running cluster. */
import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { CommandError } from "../args/command-error.ts";
import { options, type Values } from "../args/options.ts";
import { shownUrl } from "../args/values.ts";
import { printable } from "../terminal/printable.ts";
import type { Terminal } from "../terminal/terminal.ts";
import { callTls } from "./tls.ts";

/** Where a command writes; resolved when the text has been handed over. */
export interface Output {
  out(text: string | Buffer): Promise<void>;
  err(text: string): Promise<void>;
}

export interface ClientContext extends Output {
  readonly terminal: Terminal;
  readonly operands: readonly string[];
  readonly values: Values;
  readonly runtime: Runtime;
}

/** What a command has done or found out: in words or, with `--output json`, as a line for programs. */
export function answer({ out, values }: ClientContext, data: object, words: string): Promise<void> {
  return out(values.json ? `${JSON.stringify(data)}\n` : words);
}

export interface HttpReply {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
}

/** Nobody answers at that address, or not in time. */
export class UnreachableError extends CommandError {
  /** Somebody may be about to answer. */
  readonly timedOut: boolean;

  constructor(message: string, timedOut: boolean, options: { cause?: unknown } = {}) {
    super(message, 1, options);
    this.timedOut = timedOut;
  }
}

export interface AskOptions {
  /** Statuses beside 200 that are answers. */
  readonly accepted?: readonly number[];
  /** Default: `--url`. */
  readonly url?: string;
  /** Default: `--timeout`. */
  readonly timeoutMs?: number;
}

export interface RawAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

type Asking = Pick<ClientContext, "values" | "runtime">;

/** Larger than any answer of a node. */
const answerSizeBytesMax = 128 * 1024 * 1024;

/**
 * Sends the request and reads the answer, which is JSON, within the time-out altogether. Any other status, silence, or
 * something that is no node is a {@link CommandError} with exit code 1.
 */
export async function ask(
  context: Asking,
  method: string,
  path: string,
  options: AskOptions = {},
): Promise<HttpReply> {
  const { status, body } = await exchange(context, method, path, undefined, options);
  return jsonAnswer(context, status, body, options);
}

/** What a node said in JSON. Throws as {@link ask}. */
export function jsonAnswer(
  { values }: Pick<Asking, "values">,
  status: number,
  bytes: Buffer,
  { url = values.url, accepted = [] }: AskOptions = {},
): HttpReply {
  const body = parseObject(bytes.toString("utf8"));
  if (body === undefined) {
    throw new CommandError(
      `The server at ${shownUrl(url)} is not a ringcache node (HTTP status ${status}).`,
      1,
    );
  }
  if (status !== 200 && !accepted.includes(status)) throw new CommandError(refusal(status, body), 1);
  return { status, body };
}

/** Sends any bytes and returns any bytes. Throws a {@link CommandError} if no answer comes. */
export async function exchange(
  { values, runtime }: Asking,
  method: string,
  path: string,
  body?: Buffer,
  { url = values.url, timeoutMs = values.timeout }: AskOptions = {},
): Promise<RawAnswer> {
  let timedOut = false;
  // Not `fetch`: it would take a key such as `..` for a way up.
  const isSecure = url.startsWith("https:");
  const request = isSecure ? httpsRequest : httpRequest;
  const { pathname } = new URL(url);
  const headers = {
    ...(body !== undefined && { "Content-Length": body.length }),
    ...(values.user !== "" && { Authorization: `Basic ${Buffer.from(values.user).toString("base64")}` }),
  };
  const target = { method, path: pathname.replace(/\/$/, "") + path, headers };
  const req = request(url, isSecure ? { ...target, ...(await callTls(values)) } : target);
  const timer = runtime.after(timeoutMs, () => {
    timedOut = true;
    req.destroy();
  });
  try {
    return await new Promise<RawAnswer>((resolve, reject) => {
      req.on("error", reject);
      req.on("response", (response) => receive(response).then(resolve, reject));
      req.end(body);
    });
  } catch (error) {
    throw timedOut
      ? new UnreachableError(`No answer from ${shownUrl(url)} within ${Math.ceil(timeoutMs)}ms.`, true)
      : new UnreachableError(
          `No node can be reached at ${shownUrl(url)}: ${reasonOf(error, isSecure)}.${adviceFor(url)}`,
          false,
          { cause: error },
        );
  } finally {
    timer.cancel();
  }
}

/** For those who have named no address, and may have started `ringcache dev`. */
function adviceFor(url: string): string {
  return url === options.url.default
    ? " Specify a node with --url; the first node of `ringcache dev` is at http://localhost:8081."
    : "";
}

async function receive(response: IncomingMessage): Promise<RawAnswer> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    sizeBytes += chunk.length;
    if (sizeBytes > answerSizeBytesMax) throw new Error("the response is too large");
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
    // Whoever answers may not be a node: no command shows its strings as they are.
    const value: unknown = JSON.parse(text, (_, part: unknown) =>
      typeof part === "string" ? printable(part) : part,
    );
    return typeof value === "object" && value !== null ? (value as HttpReply["body"]) : undefined;
  } catch {
    return undefined;
  }
}

/** fetch says only "fetch failed"; what happened is in the cause, or in the causes of all addresses tried. */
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

/** How Node's and OpenSSL's names for them end, and what they are to whoever made the call. */
const tlsFaults: readonly (readonly [ending: string, fault: string])[] = [
  ["DEPTH_ZERO_SELF_SIGNED_CERT", unsigned],
  ["SELF_SIGNED_CERT_IN_CHAIN", unsigned],
  ["UNABLE_TO_GET_ISSUER_CERT_LOCALLY", unsigned],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", unsigned],
  ["CERT_HAS_EXPIRED", "its certificate has expired"],
  ["WRONG_VERSION_NUMBER", "it doesn't use TLS; use an http:// URL"],
  ["ALERT_CERTIFICATE_REQUIRED", "it requires a client certificate; set --tls-cert and --tls-key"],
];
