/**
 * The owner's side of reads at replicas: it grants the right to read, announces watermarks, and learns which keys
 * were read. A watermark is the LSN up to which a replica may show writes: see `OwnedPartition.visible`.
 */

import { invariant } from "../../base/invariant.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { IncomingRequest, PeerIdentity } from "../../peers/messages.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { ReplicaStream } from "../partition/followers/replica-stream.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import { readHints } from "../protocol/hint-wire.ts";
import {
  decodeReplicaRefs,
  encodeRights,
  encodeWatermarks,
  type ReadRight,
  type Watermark,
} from "./rights-wire.ts";

/** Watermarks that no other message has carried within this time are sent alone, because this process may be paused next. */
const flushMs = 50;

/** A replica with keys that wait for a watermark. */
interface Dirty {
  readonly owned: OwnedPartition;
  readonly stream: ReplicaStream;
  /** The last write that needs a watermark, and the last watermark that was sent. */
  dirtyLsn: number;
  announcedLsn: number;
  isListed: boolean;
}

export class RightGrantor {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #partitions: Partitions;
  /** By the replica's incarnation. */
  readonly #dirty = new Map<string, Dirty[]>();
  #flush: Timer | undefined;

  constructor(ring: Ring, runtime: Runtime, partitions: Partitions) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#partitions = partitions;
    ring.peers.handle(PeerKind.readRights, (request) => this.#grant(request));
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
    const rights: ReadRight[] = [];
    // Without the store lease, the next owner may have sent its revocation already.
    for (const { partition, session } of ring.isLeased ? decodeReplicaRefs(request.payload) : []) {
      const owned = ring.serves(partition) ? this.#partitions.get(partition) : undefined;
      const stream = owned?.streams.find((one) => one.session === session && one.leadsTo(request.from));
      // The next owner knows only the replicas that the map lists.
      if (stream?.role !== "assigned" || stream.state !== "streaming") continue;
      const { data, visible, committedLsn } = owned!;
      invariant(visible <= committedLsn, "a write must be committed before replicas may show it");
      stream.mayAnswerReads = true;
      stream.onDirty ??= this.#trackerOf(owned!, stream);
      // A new right begins with every key dirty.
      if (visible < data.lsn) stream.onDirty(data.lsn);
      rights.push({ partition, session, visible, nowMs: this.#runtime.wallMs() + data.clockOffsetMs });
    }
    request.reply(encodeRights(rights));
  }

  #trackerOf(owned: OwnedPartition, stream: ReplicaStream): (lsn: number) => void {
    const { incarnation } = stream.to;
    const dirty: Dirty = { owned, stream, dirtyLsn: 0, announcedLsn: -1, isListed: false };
    if (!this.#dirty.has(incarnation)) this.#dirty.set(incarnation, []);
    return (lsn) => {
      dirty.dirtyLsn = lsn;
      if (dirty.isListed) return;
      dirty.isListed = true;
      this.#dirty.get(incarnation)?.push(dirty);
      this.#flush ??= this.#scheduleFlush();
    };
  }

  #scheduleFlush(): Timer {
    return this.#runtime.after(flushMs, () => {
      const lists = [...this.#dirty.values()];
      for (const [first] of lists) if (first !== undefined) this.#ring.peers.flushNotices(first.stream.to);
      const isPending = lists.some((list) => list.some(({ stream }) => stream.state !== "closed"));
      this.#flush = isPending ? this.#scheduleFlush() : undefined;
    });
  }

  #takeWatermarks({ incarnation }: PeerIdentity): Buffer | undefined {
    const list = this.#dirty.get(incarnation);
    if (list === undefined || list.length === 0) return undefined;
    const watermarks: Watermark[] = [];
    let kept = 0;
    for (const dirty of list) {
      const { partition, visible } = dirty.owned;
      const { state, session } = dirty.stream;
      if (state !== "closed" && visible > dirty.announcedLsn) {
        dirty.announcedLsn = visible;
        watermarks.push({ partition, session, visible });
      }
      dirty.isListed = state !== "closed" && dirty.announcedLsn < dirty.dirtyLsn;
      if (dirty.isListed) list[kept++] = dirty;
    }
    list.length = kept;
    return watermarks.length === 0 ? undefined : encodeWatermarks(watermarks);
  }
}
