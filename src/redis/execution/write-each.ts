/** Writes long replies in chunks. */
import type { Call } from "./call.ts";

/** A fraction of a millisecond's work. */
const partsPerChunk = 256;

/**
 * Calls `write` for each part, in chunks and only as fast as the client reads. Then calls `then`, which by
 * default ends the call. Stops early if the connection is closed.
 */
export function writeEach<T>(
  call: Call,
  parts: readonly T[],
  write: (part: T) => void,
  then: () => void = () => call.end(),
): void {
  const from = (first: number): void => {
    // State that a part creates after the connection has closed, such as a subscription, would never be
    // cleaned up.
    if (call.session.isClosed && call.attempt === undefined) return;
    const end = Math.min(first + partsPerChunk, parts.length);
    for (let i = first; i < end; i++) write(parts[i]!);
    if (end === parts.length) then();
    else call.whenRoom(() => call.work(() => from(end)));
  };
  from(0);
}
