/** What the loads of all caches on one node share. It is kept beside their `Host`, whose layer doesn't know loads. */
import type { Host } from "../requests/host.ts";
import { SharedLoads } from "./shared-loads.ts";
import { Unstored } from "./unstored.ts";

interface LoadState {
  readonly loads: SharedLoads;
  readonly unstored: Unstored;
}

const states = new WeakMap<Host, LoadState>();

export function loadStateOf(host: Host): LoadState {
  let state = states.get(host);
  if (state === undefined) {
    state = { loads: new SharedLoads(host), unstored: new Unstored(host.runtime, host.handle.log) };
    states.set(host, state);
  }
  return state;
}
