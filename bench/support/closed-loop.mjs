/** Keeps a fixed number of operations in flight. */

/** Operations completed between two clock reads. */
const clockEvery = 16;

/**
 * Calls `issue(done)` to keep `inFlight` operations in flight for `seconds`, then waits for the remaining
 * ones. Each operation must call `done(error)` once, and not synchronously within `issue`. Rejects with the
 * first error.
 */
export function closedLoop(issue, inFlight, seconds) {
  return new Promise((resolve, reject) => {
    const startedAtMs = performance.now();
    const endAtMs = startedAtMs + seconds * 1000;
    let operations = 0;
    let pending = inFlight;
    let over = false;
    let left = clockEvery;
    const done = (error) => {
      if (error) {
        over = true;
        reject(error);
        return;
      }
      operations++;
      if (--left === 0) {
        left = Math.min(clockEvery, inFlight);
        over ||= performance.now() >= endAtMs;
      }
      if (!over) issue(done);
      else if (--pending === 0) {
        const elapsedSeconds = (performance.now() - startedAtMs) / 1000;
        resolve({ operations, perSecond: operations / elapsedSeconds });
      }
    };
    for (let i = 0; i < inFlight; i++) issue(done);
  });
}

/**
 * Makes `count` calls, `inFlight` at a time.
 *
 * @type {(count: number, inFlight: number, call: (i: number) => Promise<unknown>) => Promise<void>}
 */
export async function repeat(count, inFlight, call) {
  let next = 0;
  const work = async () => {
    while (next < count) await call(next++);
  };
  await Promise.all(Array.from({ length: inFlight }, work));
}
