/** Issues operations at random times, whether or not earlier ones have completed. */

/**
 * Calls `issue(done, dueAtMs)` for `seconds` at exponentially distributed intervals, then waits for the remaining
 * operations. Those that fall due while the event loop is blocked are issued together afterwards. Each operation
 * must call `done(error)` once, and not synchronously within `issue`. Rejects with the first error.
 *
 * @param {(done: (error?: Error) => void, dueAtMs: number) => void} issue
 * @param {number} perSecond
 * @param {number} seconds
 * @param {AbortSignal} [signal] Ends the load early.
 * @returns {Promise<{ operations: number }>}
 */
export function openLoop(issue, perSecond, seconds, signal) {
  return new Promise((resolve, reject) => {
    const intervalMs = () => (-Math.log(1 - Math.random()) * 1_000) / perSecond;
    const endAtMs = performance.now() + seconds * 1_000;
    let dueAtMs = performance.now() + intervalMs();
    let operations = 0;
    // The timer counts as pending until it has issued the last operation.
    let pending = 1;
    /** @param {Error} [error] */
    const done = (error) => {
      if (error) reject(error);
      else if (--pending === 0) resolve({ operations });
    };
    const issueDue = () => {
      const untilMs = Math.min(performance.now(), endAtMs);
      for (; dueAtMs < untilMs; dueAtMs += intervalMs()) {
        operations++;
        pending++;
        issue(done, dueAtMs);
      }
      if (dueAtMs < endAtMs && !signal?.aborted)
        setTimeout(issueDue, Math.max(1, Math.ceil(dueAtMs - performance.now())));
      else done();
    };
    issueDue();
  });
}

/**
 * Like {@link openLoop}, but resolves with the latency of each call, in milliseconds. Calls beyond `inFlightMax` are
 * skipped.
 *
 * @type {(call: () => Promise<unknown>, perSecond: number, seconds: number, inFlightMax?: number) => Promise<number[]>}
 */
export async function timedOpenLoop(call, perSecond, seconds, inFlightMax = Number.POSITIVE_INFINITY) {
  let inFlight = 0;
  const latenciesMs = [];
  /** @param {(error?: Error) => void} done */
  const issue = (done) => {
    if (inFlight >= inFlightMax) return queueMicrotask(done);
    const fromMs = performance.now();
    inFlight++;
    call().then(() => {
      inFlight--;
      latenciesMs.push(performance.now() - fromMs);
      done();
    }, done);
  };
  await openLoop(issue, perSecond, seconds);
  return latenciesMs;
}

/** @typedef {{ latencyMs: number, failures?: number, loads?: number, writes?: boolean }} Outcome */

/**
 * A worker's methods that start and stop an open loop. Latency counts from the time at which a request was due, so it
 * includes any time for which the process couldn't run. A rejected request counts as one failure.
 *
 * @param {() => Promise<Omit<Outcome, "latencyMs"> | void>} request
 */
export function loadMethods(request) {
  /** @type {() => Promise<Outcome[]>} */
  let stop;
  return {
    /** @param {number} perSecond */
    startLoad(perSecond) {
      const outcomes = [];
      const stopping = new AbortController();
      /** @type {(done: () => void, dueAtMs: number) => Promise<void>} */
      const issue = async (done, dueAtMs) => {
        const outcome = await request().catch(() => ({ failures: 1 }));
        outcomes.push({ ...outcome, latencyMs: performance.now() - dueAtMs });
        done();
      };
      const running = openLoop(issue, perSecond, Number.POSITIVE_INFINITY, stopping.signal);
      stop = () => {
        stopping.abort();
        return running.then(() => outcomes);
      };
    },
    stopLoad: () => stop(),
  };
}
