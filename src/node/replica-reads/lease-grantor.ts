/**
 * The owner's side of reads at replicas: it issues read leases, announces watermarks, and learns which keys
 * were read. A watermark is the LSN up to which a replica may show writes: see `OwnedPartition.visible`.
 */

import { invariant } from "../../base/invariant.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { IncomingRequest, PeerIdentity } from "../../peers/messages.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { ReplicaStream } from "../partition/followers/replica-stream.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import { readHints } from "../protocol/hint-wire.ts";
import { grantableMs } from "../protocol/leases.ts";
import {
  decodeLeaseRequest,
  encodeLeaseReply,
  encodeWatermarks,
  type PartitionLease,
  type Watermark,
} from "./lease-wire.ts";

/** A replica with keys that wait for a watermark. */
interface Dirty {
  readonly owned: OwnedPartition;
  readonly stream: ReplicaStream;
  isListed: boolean;
}

export class LeaseGrantor {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #partitions: Partitions;
  /** By the replica's incarnation. */
  readonly #dirty = new Map<string, Dirty[]>();

  constructor(ring: Ring, runtime: Runtime, partitions: Partitions) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#partitions = partitions;
    ring.peers.handle(PeerKind.readLease, (request) => this.#grant(request));
    ring.peers.sendNotices(PeerKind.watermarks, (to) => this.#takeWatermarks(to));
    ring.peers.handleNotices(PeerKind.readHints, (_from, hints) => readHints(hints, partitions.markUsed));
    ring.on("map", ({ members }) => {
      for (const incarnation of this.#dirty.keys()) {
        if (!members.some((member) => member.incarnation === incarnation)) this.#dirty.delete(incarnation);
      }
    });
  }

  #grant(request: IncomingRequest): void {
    const ring = this.#ring;
    const leaseMs = Math.max(grantableMs(ring.leaseLeftMs), 0);
    const leases: PartitionLease[] = [];
    for (const { partition, session } of leaseMs === 0 ? [] : decodeLeaseRequest(request.payload)) {
      const owned = ring.serves(partition) ? this.#partitions.get(partition) : undefined;
      const stream = owned?.streams.find((one) => one.session === session && one.leadsTo(request.from));
      // The next owner knows only the replicas that the map lists.
      const isListed = stream?.role === "assigned" && stream.state === "streaming";
      if (!isListed || !stream.readLease.grant(leaseMs, this.#runtime.monotonicMs(), ring.map.epoch))
        continue;
      const { data, visible, committedLsn } = owned!;
      invariant(visible <= committedLsn, "a write must be committed before replicas may show it");
      if (stream.readLease.onDirty === undefined) this.#track(owned!, stream);
      // A new lease begins with every key dirty.
      stream.readLease.dirtied(data.lsn);
      stream.readLease.announcedLsn = visible;
      leases.push({ partition, session, visible, nowMs: this.#runtime.wallMs() + data.clockOffsetMs });
    }
    request.reply(encodeLeaseReply(leaseMs, leases));
  }

  #track(owned: OwnedPartition, stream: ReplicaStream): void {
    const { incarnation } = stream.to;
    const dirty: Dirty = { owned, stream, isListed: false };
    if (!this.#dirty.has(incarnation)) this.#dirty.set(incarnation, []);
    stream.readLease.onDirty = () => {
      if (!dirty.isListed) this.#dirty.get(incarnation)?.push(dirty);
      dirty.isListed = true;
    };
  }

  #takeWatermarks({ incarnation }: PeerIdentity): Buffer | undefined {
    const list = this.#dirty.get(incarnation);
    if (list === undefined || list.length === 0) return undefined;
    const watermarks: Watermark[] = [];
    let kept = 0;
    for (const dirty of list) {
      const { partition, visible } = dirty.owned;
      const { state, readLease, session } = dirty.stream;
      if (state !== "closed" && visible > readLease.announcedLsn) {
        readLease.announcedLsn = visible;
        watermarks.push({ partition, session, visible });
      }
      dirty.isListed = state !== "closed" && readLease.announcedLsn < readLease.dirtyLsn;
      if (dirty.isListed) list[kept++] = dirty;
    }
    list.length = kept;
    return watermarks.length === 0 ? undefined : encodeWatermarks(watermarks);
  }
}
