/** A JSON-over-HTTP client with its own keep-alive connections, like an application's. */
import { Agent, request } from "node:http";
import { Agent as HttpsAgent, request as httpsRequest } from "node:https";
import { defaultHttpLimits } from "../../../src/http/connection/limits.ts";

export interface JsonAnswer {
  readonly status: number;
  /** The parsed body; undefined if it is empty. */
  readonly body: unknown;
  /** The response has `Connection: close`, which tells the client to use another node. */
  readonly closes: boolean;
}

export class HttpClient {
  readonly port: number;
  readonly #host: string;
  readonly #agent: Agent;

  readonly #request: typeof request;
  /** When the latest request began whose response kept its connection alive. The server was not closing yet. */
  #keptAliveAtMs = Number.NEGATIVE_INFINITY;
  #healthCheck: Promise<JsonAnswer | undefined> | undefined;

  /** With a `ca` bundle, the client uses HTTPS. */
  constructor(port: number, socketsMax = 16, host = "127.0.0.1", ca?: Buffer) {
    this.port = port;
    this.#host = host;
    const options = { keepAlive: true, maxSockets: socketsMax };
    this.#agent = ca === undefined ? new Agent(options) : new HttpsAgent({ ...options, ca });
    this.#request = ca === undefined ? request : httpsRequest;
  }

  /** Rejects if the connection is refused or reset, or the response is truncated. */
  request(
    method: string,
    path: string,
    body?: unknown,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<JsonAnswer> {
    const bytes = body === undefined ? undefined : Buffer.from(JSON.stringify(body));
    const startMs = performance.now();
    return new Promise((resolve, reject) => {
      const req = this.#request(
        {
          host: this.#host,
          port: this.port,
          method,
          path,
          agent: this.#agent,
          headers: { ...headers, ...(bytes && { "content-length": bytes.length }) },
        },
        (res) => {
          const closes = res.headers.connection === "close";
          if (!closes) this.#keptAliveAtMs = Math.max(this.#keptAliveAtMs, startMs);
          const chunks: Buffer[] = [];
          res.on("data", (chunk: Buffer) => chunks.push(chunk));
          res.on("error", reject);
          res.on("end", () => {
            const text = Buffer.concat(chunks).toString("utf8");
            try {
              resolve({
                status: res.statusCode ?? 0,
                body: text === "" ? undefined : (JSON.parse(text) as unknown),
                closes,
              });
            } catch (error) {
              reject(error);
            }
          });
        },
      );
      req.on("error", reject);
      req.end(bytes);
    });
  }

  /**
   * Whether a node that is shutting down still has to answer a request that is sent now. It closes idle connections after
   * a grace period, all of which a client on a busy machine can miss. Without a recent response, this sends a health
   * check, as a load balancer does.
   */
  async isUsable(): Promise<boolean> {
    while (performance.now() - this.#keptAliveAtMs > defaultHttpLimits.closeGraceMs / 2) {
      this.#healthCheck ??= this.request("GET", "/health")
        .catch(() => undefined)
        .finally(() => {
          this.#healthCheck = undefined;
        });
      const answer = await this.#healthCheck;
      if (answer === undefined || answer.closes) return false;
    }
    return true;
  }

  get(key: string): Promise<JsonAnswer> {
    return this.request("GET", `/get?key=${encodeURIComponent(key)}`);
  }

  set(key: string, value: string, ttl?: number): Promise<JsonAnswer> {
    return this.request("POST", "/set", { key, value, ...(ttl !== undefined && { ttl }) });
  }

  delete(key: string): Promise<JsonAnswer> {
    return this.request("DELETE", `/delete?key=${encodeURIComponent(key)}`);
  }

  close(): void {
    this.#agent.destroy();
  }
}
