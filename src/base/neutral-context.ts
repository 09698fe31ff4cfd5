/** Keeps an `AsyncLocalStorage` of the application, such as a request's tenant, from reaching code that serves many requests. */
import { AsyncResource } from "node:async_hooks";

const type = "ringcache.neutral";
/** Only its context is needed. Jest would report a resource that is never destroyed as an open handle. */
const atStart = new AsyncResource(type).emitDestroy();

/** Runs `work` in the async context in which this module was loaded. */
export function inNeutralContext<T>(work: () => T): T {
  // With `--no-async-context-frame`, `enterWith` changes the current resource, so each call needs its own.
  return atStart.runInAsyncScope(() => new AsyncResource(type)).runInAsyncScope(work);
}
