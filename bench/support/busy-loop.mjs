/** Imitates an application whose event loop is busy. */

const blockMs = 20;
const blockedShare = 0.3;

/** Blocks the event loop at random times until the returned function is called. */
export function blockRepeatedly() {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  const meanPauseMs = blockMs / blockedShare - blockMs;
  // Without a minimum pause, the calls that fell due during one block would often wait for the next one too.
  const schedule = () => setTimeout(block, Math.round(meanPauseMs * (0.5 + Math.random())));
  const block = () => {
    Atomics.wait(cell, 0, 0, blockMs);
    timer = schedule();
  };
  let timer = schedule();
  return () => clearTimeout(timer);
}

/** @param {number} durationMs */
export function spin(durationMs) {
  const endAtMs = performance.now() + durationMs;
  while (performance.now() < endAtMs);
}

/** Uses all the CPU time that the process gets, in slices between which its event loop runs. */
export function spinForever() {
  spin(1);
  setImmediate(spinForever);
}
