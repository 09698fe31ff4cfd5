/** Clients that transfer large values as fast as a node lets them. They count reply bytes instead of keeping them. */
import { Agent, request } from "node:http";
import { connect, type Socket } from "node:net";
import { setTimeout } from "node:timers/promises";

export type Command = readonly (string | Buffer)[];

export class BulkRedisClient {
  readonly #socket: Socket;
  #line = "";
  /** What is still to come: replies and their elements, and the bytes of the current string. */
  #left = 0;
  #skipBytes = 0;
  #valueBytes = 0;
  #resolve: (valueBytes: number) => void = () => {};
  #reject: (error: Error) => void = () => {};

  /** `pauseMs`: the delay after each read of up to 64 KiB. */
  constructor(port: number, pauseMs = 0) {
    const buffer = Buffer.alloc(64 * 1024);
    const callback = (count: number): boolean => {
      this.#read(buffer.subarray(0, count));
      if (pauseMs > 0) void setTimeout(pauseMs).then(() => this.#socket.resume());
      return pauseMs === 0;
    };
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true, onread: { buffer, callback } });
    this.#socket.on("error", () => {});
    this.#socket.on("close", () => this.#reject(new Error("the connection was closed")));
  }

  /**
   * Writes the whole pipeline before it reads, as a blocking client does. Resolves to the total size of the strings in
   * the replies, and rejects at the first error reply.
   */
  send(...commands: readonly Command[]): Promise<number> {
    const socket = this.#socket;
    if (socket.destroyed) return Promise.reject(new Error("the connection was closed"));
    this.#left = commands.length;
    this.#valueBytes = 0;
    socket.pause().cork();
    for (const args of commands) {
      socket.write(`*${args.length}\r\n`);
      for (const arg of args) for (const part of [`$${arg.length}\r\n`, arg, "\r\n"]) socket.write(part);
    }
    socket.write("", () => socket.resume());
    socket.uncork();
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #read(chunk: Buffer): void {
    let at = this.#skipBytes;
    while (at < chunk.length) {
      this.#line += String.fromCharCode(chunk[at++]!);
      if (this.#line.endsWith("\n")) at += this.#endLine();
    }
    this.#skipBytes = at - chunk.length;
    if (this.#left === 0 && this.#skipBytes === 0) this.#resolve(this.#valueBytes);
  }

  /** Returns the number of bytes that follow the line. */
  #endLine(): number {
    const [type, text] = [this.#line[0], this.#line.slice(1, -2)];
    this.#line = "";
    this.#left += type === "*" ? Number(text) - 1 : -1;
    if (type === "-") this.#reject(new Error(text));
    if (type !== "$" || text === "-1") return 0;
    this.#valueBytes += Number(text);
    return Number(text) + 2;
  }
}

export class BulkHttpClient {
  readonly #port: number;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(port: number) {
    this.#port = port;
  }

  /** Resolves to the size of the response body, and rejects on an error other than 404. */
  send(method: string, path: string, body?: Buffer): Promise<number> {
    return new Promise((resolve, reject) => {
      const req = request(
        { host: "127.0.0.1", port: this.#port, agent: this.#agent, method, path },
        (res) => {
          let sizeBytes = 0;
          res.on("error", reject).on("end", () => resolve(sizeBytes));
          res.on("data", (chunk: Buffer) => {
            sizeBytes += chunk.length;
            if (res.statusCode! >= 400 && res.statusCode !== 404) reject(new Error(String(chunk)));
          });
        },
      );
      req.on("error", reject).end(body);
    });
  }

  close(): void {
    this.#agent.destroy();
  }
}
