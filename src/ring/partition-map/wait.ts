import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { MapStore } from "./map-store.ts";

/** Polling interval for conditions that don't depend on the map. */
const pollMs = 100;

/**
 * Resolves once `holds` returns true, checking at every new map and periodically. Rejects with
 * DEADLINE_EXCEEDED, or with CLOSED if the ring closes.
 */
export function waitUntil(
  holds: () => boolean,
  what: string,
  timeoutMs: number,
  runtime: Runtime,
  mapStore: MapStore,
): Promise<void> {
  if (holds()) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const timers = new Map<string, Timer>();
    const end = (): void => {
      for (const timer of timers.values()) timer.cancel();
      unsubscribe();
    };
    const check = (): void => {
      if (!holds()) return;
      end();
      resolve();
    };
    const poll = (): void => {
      timers.set("poll", runtime.after(pollMs, poll));
      check();
      if (!mapStore.isClosed) return;
      end();
      reject(new RingcacheError("CLOSED", "the ring was closed"));
    };
    const unsubscribe = mapStore.subscribe(check);
    timers.set("poll", runtime.after(pollMs, poll));
    timers.set(
      "timeout",
      runtime.after(timeoutMs, () => {
        end();
        reject(new RingcacheError("DEADLINE_EXCEEDED", `waited ${timeoutMs} ms for ${what}`));
      }),
    );
  });
}
