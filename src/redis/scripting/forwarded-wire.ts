/** A forwarded script as the payload of a call: a JSON header, the source, the keys and the arguments, each after its u32 length. */
import { spanOf } from "../../storage/span.ts";
import type { User } from "../../users/user.ts";
import type { Protocol } from "../resp/writer.ts";
import type { Evaluation } from "./evaluation.ts";
import type { Script } from "./script-cache.ts";

/** Its result is the script's reply in RESP. None: the script has had no effect, because it was a probe or the node is stopping. */
export const forwardMethod = "redis.run-script";

export interface ForwardedClient {
  readonly database: number;
  readonly protocol: Protocol;
  readonly address: string | undefined;
  /** Undefined: the client's node has no users. */
  readonly user: Pick<User, "name" | "rights"> | undefined;
}

export interface Forwarded {
  readonly client: ForwardedClient;
  readonly evaluation: Evaluation;
  /** The script stops before its first write. */
  readonly isProbe: boolean;
}

interface Header extends Omit<Forwarded, "evaluation"> {
  readonly script: Omit<Script, "shaBytes" | "source">;
  readonly isReadOnly: boolean;
  readonly keyCount: number;
}

export function encodeForwarded({ client, evaluation, isProbe }: Forwarded): Buffer {
  const { keys, args, isReadOnly } = evaluation;
  const { shaBytes: _, source, ...script } = evaluation.script;
  const header: Header = { client, isProbe, script, isReadOnly, keyCount: keys.length };
  const parts = [Buffer.from(JSON.stringify(header)), source.buffer, ...keys, ...args];
  const bytes = Buffer.allocUnsafe(parts.reduce((sum, { length }) => sum + 4 + length, 0));
  let at = 0;
  for (const part of parts) {
    at = bytes.writeUInt32BE(part.length, at);
    at += part.copy(bytes, at);
  }
  return bytes;
}

export function decodeForwarded(bytes: Buffer): Forwarded {
  const parts: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += 4 + parts.at(-1)!.length)
    parts.push(bytes.subarray(at + 4, at + 4 + bytes.readUInt32BE(at)));
  const { client, isProbe, script, isReadOnly, keyCount } = JSON.parse(parts[0]!.toString()) as Header;
  const evaluation = {
    script: { ...script, shaBytes: spanOf(Buffer.from(script.sha)), source: spanOf(parts[1]!) },
    keys: parts.slice(2, 2 + keyCount),
    args: parts.slice(2 + keyCount),
    isReadOnly,
  };
  return { client, evaluation, isProbe };
}
