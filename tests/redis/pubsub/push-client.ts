/** A Redis connection that records what the server pushes. It never reconnects, which would hide a loss. */
import { connect, type Socket } from "node:net";
import { type Argument, decode, encode, type Node } from "../../support/redis/resp.ts";

const waitMsMax = 60_000;

export class PushClient {
  /** Messages, in order. */
  readonly messages: [channel: string, message: string][] = [];
  /** Invalidated keys, in order; null for all keys. */
  readonly invalidated: (string | null)[] = [];
  /** The number of messages that preceded the last reply or confirmation. */
  messagesAtReply = 0;
  readonly socket: Socket;
  readonly #replies: { resolve(reply: Node): void; reject(error: Error): void }[] = [];
  #bytes: Buffer = Buffer.alloc(0);

  /** Sends the lines after HELLO. */
  static async open(port: number, ...lines: readonly string[]): Promise<PushClient> {
    const client = new PushClient(port);
    await client.run("HELLO 3", ...lines);
    return client;
  }

  private constructor(port: number) {
    this.socket = connect({ port, host: "127.0.0.1", noDelay: true })
      .on("data", (chunk: Buffer) => this.#receive(chunk))
      .on("error", () => {})
      .on("close", () => {
        for (const { reject } of this.#replies.splice(0)) reject(new Error("the connection was closed"));
      });
  }

  /** A command that subscribes or unsubscribes must have exactly one confirmation. */
  ask(args: readonly Argument[]): Promise<Node> {
    if (this.socket.destroyed) return Promise.reject(new Error("the connection was closed"));
    this.socket.write(encode(args));
    return new Promise((resolve, reject) => this.#replies.push({ resolve, reject }));
  }

  /** Pipelines commands whose arguments are separated by spaces. */
  run(...lines: readonly string[]): Promise<Node[]> {
    return Promise.all(lines.map((line) => this.ask(line.split(" "))));
  }

  /** Returns without an error if that never happens, so that the caller's assertion can show what is missing. */
  async until(holds: () => boolean): Promise<void> {
    const endMs = performance.now() + waitMsMax;
    while (!holds() && !this.socket.destroyed && performance.now() < endMs)
      await new Promise((resolve) => setTimeout(resolve, 1));
  }

  #receive(chunk: Buffer): void {
    const bytes = Buffer.concat([this.#bytes, chunk]);
    let at = 0;
    for (let found = decode(bytes); found !== undefined; found = decode(bytes, at)) {
      at = found.end;
      this.#record(found.node);
    }
    this.#bytes = bytes.subarray(at);
  }

  #record(node: Node): void {
    const [kind, ...rest] = node.elements ?? [];
    if (kind?.text === "invalidate")
      this.invalidated.push(...(rest[0]!.elements?.map(({ text }) => text!) ?? [null]));
    else if (/^[ps]?message$/.test(kind?.text ?? ""))
      this.messages.push([rest.at(-2)!.text!, rest.at(-1)!.text!]);
    else {
      this.messagesAtReply = this.messages.length;
      this.#replies.shift()?.resolve(node);
    }
  }
}
