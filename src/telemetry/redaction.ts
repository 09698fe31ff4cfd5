/** Describes the error of a cache call or of an application's function for a log or a warning, which must name no key. */
import { type ErrorCode, isError, RingcacheError } from "../base/errors.ts";

/** Their messages quote a key or a value as a JSON string. */
const quoting: readonly ErrorCode[] = ["KEY_INVALID", "FIELD_INVALID", "VALUE_UNDECODABLE", "OVERLOADED"];
/** Their messages contain that of the application's error. */
const wrapping: readonly ErrorCode[] = [
  "FACTORY_FAILED",
  "FACTORY_TIMEOUT",
  "SAVE_FAILED",
  "HANDLER_FAILED",
  "HOOK_FAILED",
];

export function redactedMessageOf(thrown: unknown): string {
  if (!(thrown instanceof RingcacheError)) return originOf(thrown);
  const { code, message, cause } = thrown;
  if (wrapping.includes(code)) return cause === undefined ? code : `${code}: ${redactedMessageOf(cause)}`;
  if (!quoting.includes(code)) return message;
  return message.replace(/(serializer: )?"(?:[^"\\]|\\.)*"/g, (quoted, advice) => (advice ? quoted : '"…"'));
}

/** The type, code and place of a foreign error. Its message may hold anything: those of databases quote rows. */
function originOf(thrown: unknown): string {
  if (!isError(thrown)) return `a thrown ${typeof thrown}`;
  const { name, message, stack, code } = thrown as Error & { code?: unknown };
  const frames = String(stack).replace(message, "");
  const place = /^ +(at .+)$/m.exec(frames)?.[1];
  return [name, /^\w{1,64}$/.test(String(code ?? "")) && code, place].filter(Boolean).join(" ");
}
