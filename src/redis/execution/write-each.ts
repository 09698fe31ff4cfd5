/** Replies of many parts. */
import type { Call } from "./call.ts";

/** A fraction of a millisecond's work. */
const partsAtOnce = 256;

/**
 * Writes what each part comes to, a few parts at a time and only as the client takes them; then calls `then`, or ends the call. Stops early if the
 * connection is closed.
 */
export function writeEach<T>(
  call: Call,
  parts: readonly T[],
  write: (part: T) => void,
  then: () => void = () => call.end(),
): void {
  const from = (first: number): void => {
    // What a part has begun, such as a subscription, nothing would end.
    if (call.session.isClosed && call.attempt === undefined) return;
    const end = Math.min(first + partsAtOnce, parts.length);
    for (let i = first; i < end; i++) write(parts[i]!);
    if (end === parts.length) then();
    else call.whenRoom(() => call.work(() => from(end)));
  };
  from(0);
}
