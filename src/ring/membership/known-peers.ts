/**
 * Decides whose requests this node serves: those of the processes that its own coordination store has listed. A node on
 * a copy of that store has the cluster secret and the members' addresses, but registers only in the copy.
 *
 * It also refuses a process that doesn't support the cluster's feature level. A client checks the level only at its start, so
 * one that was paused or cut off while the level rose would return, and misread what the others have stored since.
 */

import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { PeerAccess, PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { featureLevelOf, memberOf } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { isSameProcess } from "./incarnation.ts";
import { decodeRecord, type MemberRecord } from "./member-record.ts";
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
  knows(peer: PeerIdentity): boolean {
    const { id, incarnation } = peer;
    const { mapStore, membership } = this.#options;
    const { record, lastRecord, past = [] } = membership.view.get(id) ?? {};
    // The record of a paused process has been deleted by the time it returns.
    if (this.#isOutdated(peer, lastRecord)) return false;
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

  /** Whether the record is the peer's, and states a lower feature level than the cluster's. */
  #isOutdated({ incarnation }: PeerIdentity, record: MemberRecord | undefined): boolean {
    if (record?.about === undefined || !isSameProcess(record.incarnation, incarnation)) return false;
    return record.about.level < featureLevelOf(this.#options.mapStore.map);
  }

  async #isStored(peer: PeerIdentity): Promise<boolean> {
    try {
      const entry = await this.#options.membership.bucket.get(peer.id);
      if (entry === undefined) return false;
      const record = decodeRecord(entry.value);
      return isSameProcess(record.incarnation, peer.incarnation) && !this.#isOutdated(peer, record);
    } catch {
      return false;
    }
  }

  #warn(peer: PeerIdentity): void {
    const { id } = peer;
    const { log, mapStore, membership, runtime } = this.#options;
    if (this.#logThrottle.admit(runtime.monotonicMs()) === 0) return;
    const record = membership.view.get(id)?.lastRecord;
    if (this.#isOutdated(peer, record))
      log.warn(
        { event: "peer-outdated", peer: id },
        `refused the requests of ${id}, because its ringcache ${record?.about?.release} doesn't support feature level ${featureLevelOf(mapStore.map)}: upgrade it`,
      );
    else
      log.warn(
        { event: "peer-unknown", peer: id },
        `refused the requests of ${id}, which has the cluster secret but was not found in the coordination store: it may be using a copy of the store`,
      );
  }
}
