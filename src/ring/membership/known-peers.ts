/**
 * Decides whose requests this node serves: those of the processes that its own coordination store has listed. A node on
 * a copy of that store has the cluster secret and the members' addresses, but registers only in the copy.
 */

import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { PeerAccess, PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { memberOf } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { isSameProcess } from "./incarnation.ts";
import { decodeRecord } from "./member-record.ts";
import type { Membership } from "./membership.ts";

/** How long the watch has to deliver an unknown peer's record, since a direct read may be stale. */
const lookUpMs = 1_000;
const pollMs = 20;
const warnEveryMs = 60_000;

export interface KnownPeersOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly membership: Pick<Membership, "bucket" | "view">;
  readonly mapStore: Pick<MapStore, "map">;
}

export class KnownPeers implements PeerAccess {
  /**
   * The requests that a node sends before it has registered. An unknown peer gets neither a lease nor a map by them.
   */
  readonly publicKinds: readonly number[] = [PeerKind.peerLease, PeerKind.lastMap];
  readonly #options: KnownPeersOptions;
  readonly #logThrottle = new LogThrottle(warnEveryMs);

  constructor(options: KnownPeersOptions) {
    this.#options = options;
  }

  /** A process stays known after it has left or was fenced, because it still routes its callers' operations. */
  knows({ id, incarnation }: PeerIdentity): boolean {
    const { mapStore, membership } = this.#options;
    const { record, past = [] } = membership.view.get(id) ?? {};
    return [record?.incarnation, memberOf(mapStore.map, id)?.incarnation, ...past].some(
      (known) => known !== undefined && isSameProcess(known, incarnation),
    );
  }

  async lookUp(peer: PeerIdentity): Promise<boolean> {
    const { runtime } = this.#options;
    const untilMs = runtime.monotonicMs() + lookUpMs;
    let isStored = false;
    const read = this.#isStored(peer).then((found) => {
      isStored = found;
    });
    await settledWithin(runtime, read, pollMs);
    while (!isStored && !this.knows(peer)) {
      if (runtime.monotonicMs() >= untilMs) {
        this.#warn(peer);
        return false;
      }
      await sleep(runtime, pollMs);
    }
    return true;
  }

  async #isStored({ id, incarnation }: PeerIdentity): Promise<boolean> {
    try {
      const entry = await this.#options.membership.bucket.get(id);
      return entry !== undefined && isSameProcess(decodeRecord(entry.value).incarnation, incarnation);
    } catch {
      return false;
    }
  }

  #warn({ id }: PeerIdentity): void {
    const { log, runtime } = this.#options;
    if (this.#logThrottle.admit(runtime.monotonicMs()) === 0) return;
    log.warn(
      { event: "peer-unknown", peer: id },
      `refused the requests of ${id}, which has the cluster secret but was not found in the coordination store: it may be using a copy of the store`,
    );
  }
}
