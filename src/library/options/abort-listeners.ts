/**
 * Shares one listener among all requests that wait on a signal. One call may send a request per key or partition, and
 * with a listener for each, Node warns of a leak and takes quadratic time to add them.
 */

const callbacksBySignal = new WeakMap<EventTarget, Set<() => void>>();

/** Calls back when the signal aborts. Returns a function that unsubscribes, which must be called once. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const callbacks = callbacksBySignal.get(signal) ?? new Set();
  if (callbacks.size === 0) {
    callbacksBySignal.set(signal, callbacks);
    signal.addEventListener("abort", notify);
  }
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", notify);
  };
}

function notify(this: AbortSignal): void {
  for (const callback of callbacksBySignal.get(this)!) callback();
}
