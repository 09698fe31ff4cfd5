/** What the main thread and a script's thread send each other. Bytes are copied into one buffer, which is transferred. */
import { type Span, spanOf } from "../../../storage/span.ts";
import type { LuaModule } from "../../lua/instance.ts";
import type { Need, ScriptCommand } from "../../lua/run.ts";
import type { Protocol } from "../../resp/writer.ts";
import { lengthBytes, pack, unpack } from "./packed-items.ts";
import type { RunnerOptions } from "./runner.ts";

export interface ThreadData {
  readonly module: LuaModule;
  /** Shared. The main thread increments it after each message, because a blocked thread gets no events. */
  readonly signal: Int32Array;
  /** Shared. The main thread sets it to 1 to stop the script. */
  readonly stopFlag: Int32Array;
}

/** The first message of a run. Each later one is the bytes of a reply. */
export interface StartMessage extends Omit<RunnerOptions, "invocation"> {
  readonly sha: string;
  readonly seed: number;
  readonly keyCount: number;
  /** The source, the keys and the arguments. */
  readonly bytes: ArrayBuffer;
}

export type ThreadMessage =
  | { readonly kind: "suspended"; readonly commands: ArrayBuffer }
  | {
      readonly kind: "finished";
      readonly commands: ArrayBuffer;
      readonly reply: ArrayBuffer;
      readonly isHeavy: boolean;
    }
  | { readonly kind: "failed"; readonly error: string }
  | { readonly kind: "log"; readonly level: number; readonly message: string }
  /** The thread waits for an empty reply before it takes much memory. */
  | { readonly kind: "memory" };

/** A copy that shares its memory with nothing else. */
export function transferable(bytes: Uint8Array): ArrayBuffer {
  return new Uint8Array(bytes).buffer;
}

export function encodeStart({ invocation, protocol, checks }: RunnerOptions): StartMessage {
  const { sha, seed, source, keys, args } = invocation;
  return { sha, seed, protocol, checks, keyCount: keys.length, bytes: pack([source, ...keys, ...args]) };
}

export function decodeStart({ sha, seed, protocol, checks, keyCount, bytes }: StartMessage): RunnerOptions {
  const items = unpack(Buffer.from(bytes)).map(spanOf);
  const [keys, args] = [items.slice(1, 1 + keyCount), items.slice(1 + keyCount)];
  return { protocol, checks, invocation: { sha, seed, source: items[0]!, keys, args } };
}

/** Each command is a header with its protocol, its `Need` and its argument count, followed by the arguments. */
export function encodeCommands(commands: readonly ScriptCommand[]): ArrayBuffer {
  const items: Span[] = [];
  for (const { args, protocol, need } of commands) {
    const header = Buffer.allocUnsafe(2 + lengthBytes);
    header.writeUInt32LE(args.length, header.writeUInt8(need, header.writeUInt8(protocol)));
    items.push(spanOf(header));
    for (const arg of args) items.push(spanOf(arg));
  }
  return pack(items);
}

export function decodeCommands(encoded: ArrayBuffer): ScriptCommand[] {
  const items = unpack(Buffer.from(encoded));
  const commands: ScriptCommand[] = [];
  for (let i = 0; i < items.length;) {
    const header = items[i++]!;
    const args = items.slice(i, i + header.readUInt32LE(2));
    commands.push({ args, protocol: header[0] as Protocol, need: header[1] as Need });
    i += args.length;
  }
  return commands;
}
