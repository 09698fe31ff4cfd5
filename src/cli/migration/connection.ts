/** One connection to a server that speaks the Redis protocol. It never reconnects, because a resent RPUSH would duplicate items. */
import { isAscii } from "node:buffer";
import type { ConnectionOptions } from "node:tls";
import { createClient, ErrorReply, RESP_TYPES } from "redis";
import { messageOf } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";
import { CommandError } from "../args/command-error.ts";
import { printable } from "../terminal/printable.ts";

export type Argument = Buffer | string | number;
export type Command = readonly [name: string, args: Argument[]];

export interface Endpoint extends Address {
  readonly username: string;
  readonly password: string;
  readonly tls: ConnectionOptions | undefined;
  readonly timeoutMs: number;
  readonly runtime: Runtime;
}

/** An error reply that concerns only its command. Every other failure is a {@link CommandError} and ends the run. */
export class Refusal extends Error {}

export function isRefusal(error: unknown, prefix: string): boolean {
  return error instanceof Refusal && error.message.startsWith(prefix);
}

/** For `catch`, where a command is optional. */
export function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof Refusal)) throw error;
}

const fatalReplies = /^(OOM|READONLY|NOAUTH|DENIED|LOADING|MISCONF|BUSY|NOREPLICAS|MASTERDOWN|CLUSTERDOWN)\b/;

export class Connection {
  readonly address: string;
  readonly #endpoint: Endpoint;
  readonly #client: ReturnType<typeof clientOf>;
  #socketError: Error | undefined;
  #watchdog: Timer | undefined;
  #requests = 0;
  #replies = 0;

  constructor(endpoint: Endpoint) {
    this.address = formatAddress(endpoint);
    this.#endpoint = endpoint;
    this.#client = clientOf(endpoint);
    this.#client.on("error", (error: Error) => {
      this.#socketError ??= error;
    });
  }

  async open(): Promise<void> {
    const { username, password } = this.#endpoint;
    await this.#client.connect().catch(this.#fail);
    this.#watch();
    if (username === "" && password === "") return;
    await this.send("AUTH", username === "" ? [password] : [username, password]).catch((error) => {
      ignoreRefusal(error);
      // The reply is left out, because a server without AUTH quotes the arguments.
      throw new CommandError(`${this.address} rejected the user name or password.`, 1);
    });
  }

  /** Commands of one event-loop iteration share a write. Bulk strings in the reply are buffers. */
  send<T = unknown>(name: string, args: Argument[] = []): Promise<T> {
    this.#requests++;
    return this.#client.sendCommand<T>([name, ...args].map(encoded)).then(
      (reply) => {
        this.#replies++;
        return reply;
      },
      (error) => {
        this.#replies++;
        return this.#fail(error);
      },
    );
  }

  /** MULTI and EXEC. Rejects if any command fails. */
  async transaction(commands: readonly Command[]): Promise<unknown[]> {
    const all: Command[] = [["MULTI", []], ...commands, ["EXEC", []]];
    const replies = (await Promise.all(all.map(([name, args]) => this.send(name, args)))).at(-1) as unknown[];
    for (const reply of replies) if (reply instanceof Error) this.#fail(reply);
    return replies;
  }

  /** The fields of INFO; none if the user may not run it. */
  async info(): Promise<Map<string, string>> {
    const text = String((await this.send("INFO").catch(ignoreRefusal)) ?? "");
    return new Map(Array.from(text.matchAll(/^(\w+):(.*)$/gm), ([, name, value]) => [name!, value!]));
  }

  close(): void {
    this.#watchdog?.cancel();
    if (this.#client.isOpen) this.#client.destroy();
  }

  /** The client's own socket timeout would also close a connection that is merely idle. */
  #watch(): void {
    const { runtime, timeoutMs } = this.#endpoint;
    const [requests, replies] = [this.#requests, this.#replies];
    this.#watchdog = runtime.after(timeoutMs, () => {
      if (requests === replies || this.#replies > replies) return this.#watch();
      this.#socketError ??= new Error(`no reply within ${timeoutMs}ms`);
      this.close();
    });
  }

  readonly #fail = (error: Error): never => {
    if (!(error instanceof ErrorReply)) {
      const cause: NodeJS.ErrnoException = this.#socketError ?? error;
      const reason = printable(messageOf(cause).trim() || String(cause.code)).replace(/\.$/, "");
      throw new CommandError(`The connection to ${this.address} failed: ${reason}.`, 1);
    }
    const reply = printable(error.message).replace(/\.$/, "");
    if (/^(MOVED|ASK) /.test(reply)) throw new CommandError(`Slots are moving away from ${this.address}.`, 1);
    throw fatalReplies.test(reply)
      ? new CommandError(`${this.address} replied: ${reply}.`, 1)
      : new Refusal(reply);
  };
}

function clientOf({ host, port, tls, timeoutMs }: Endpoint) {
  // The client stops writing at the high-water mark, and small writes make the node replicate in small batches.
  const socket = {
    host,
    port,
    highWaterMark: 1024 * 1024,
    connectTimeout: timeoutMs,
    reconnectStrategy: false,
  } as const;
  return createClient({
    socket: tls === undefined ? socket : { ...tls, ...socket, tls: true },
    RESP: 2,
    disableClientInfo: true,
    // A timer for each command would cost more than the command.
    commandOptions: { timeout: 0, typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } },
  });
}

/** The client joins strings, but writes each buffer separately. */
function encoded(argument: Argument): Buffer | string {
  if (typeof argument !== "object") return String(argument);
  return argument.length <= 1_024 && isAscii(argument) ? argument.toString("latin1") : argument;
}
