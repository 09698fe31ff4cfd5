/** A forwarded script as the payload of a call: a JSON header, the source, the keys and the arguments, as packed items. */
import { spanOf } from "../../storage/span.ts";
import type { User } from "../../users/user.ts";
import type { Protocol } from "../resp/writer.ts";
import type { Evaluation } from "./evaluation.ts";
import { pack, unpack } from "./runners/packed-items.ts";
import type { Script } from "./script-cache.ts";

/**
 * The method returns the script's reply in RESP. It returns nothing if the script had no effect, because it
 * was a probe or the node is stopping.
 */
export const forwardMethod = "redis.run-script";

export interface ForwardedClient {
  readonly database: number;
  readonly protocol: Protocol;
  readonly address: string | undefined;
  /** Undefined: the client's node has no users. */
  readonly user: Pick<User, "name" | "rights"> | undefined;
  /** See `Session.sparesLibrary`. Needs feature level 11. */
  readonly sparesLibrary?: true | undefined;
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
  return Buffer.from(
    pack([Buffer.from(JSON.stringify(header)), source.buffer, ...keys, ...args].map(spanOf)),
  );
}

export function decodeForwarded(bytes: Buffer): Forwarded {
  const parts = unpack(bytes);
  const { client, isProbe, script, isReadOnly, keyCount } = JSON.parse(parts[0]!.toString()) as Header;
  const evaluation = {
    script: { ...script, shaBytes: spanOf(Buffer.from(script.sha)), source: spanOf(parts[1]!) },
    keys: parts.slice(2, 2 + keyCount),
    args: parts.slice(2 + keyCount),
    isReadOnly,
  };
  return { client, evaluation, isProbe };
}
