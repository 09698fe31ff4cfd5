/** The load state shared by all caches on one node. Kept outside `Host`, whose layer doesn't depend on loads. */
import type { Host } from "../requests/host.ts";
import { SharedLoads } from "./shared-loads.ts";
import { UnstoredReporter } from "./unstored.ts";

interface LoadState {
  readonly loads: SharedLoads;
  readonly unstored: UnstoredReporter;
}

const states = new WeakMap<Host, LoadState>();

export function loadStateOf(host: Host): LoadState {
  let state = states.get(host);
  if (state === undefined) {
    state = { loads: new SharedLoads(host), unstored: new UnstoredReporter(host.runtime, host.handle.log) };
    states.set(host, state);
  }
  return state;
}
