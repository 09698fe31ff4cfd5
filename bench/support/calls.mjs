/** Calls between two clock reads. */
const callsAtOnce = 64;

/** Awaits `call` sequentially for `seconds`, cycling through `items`. */
export async function calls(call, items, seconds) {
  const fromMs = performance.now();
  const untilMs = fromMs + seconds * 1_000;
  let operations = 0;
  while (performance.now() < untilMs) {
    for (let i = 0; i < callsAtOnce; i++) await call(items[operations++ % items.length]);
  }
  return { operations, perSecond: (operations * 1_000) / (performance.now() - fromMs) };
}
