/**
 * Grants the leases of the readers that have chosen this member, and delivers the owners' notes with them. Owners renew
 * nothing, so a slow owner stops no read. Compare the epoch-based leases of CockroachDB (Taft et al., SIGMOD 2020).
 */
import type { Runtime } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { isListedAlive } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { driftFactor, readLeaseMs } from "../protocol/leases.ts";
import { type AddressedNote, decodeNote, decodeRenewal, encodeGrant, type Grant } from "./lease-wire.ts";
import { ResumeGuard } from "./resume-guard.ts";

interface Sponsored {
  /** When the reader's latest lease has certainly ended, on the monotonic clock. */
  endsAtMs: number;
  /** Rises with every note. */
  version: number;
  readonly sessions: Map<number, number>;
  readonly partitions: Set<number>;
}

export class Sponsor {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  /** By incarnation. Notes are also kept for a reader that has other sponsors, because it may choose this one next. */
  readonly #readers = new Map<string, Sponsored>();
  /** After a suspension of this machine, its lease in the store only seems to last. */
  readonly #resumes: ResumeGuard;
  #departed: ReadonlySet<string> = new Set();

  constructor(ring: Ring, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#resumes = new ResumeGuard(runtime, ring.config.leaseMs);
    ring.peers.handle(PeerKind.renewal, (request) =>
      request.reply(encodeGrant(this.#grant(request.from, decodeRenewal(request.payload)))),
    );
    ring.relay.handle(PeerKind.note, (request) =>
      request.reply(encodeGrant({ leaseMs: this.add(decodeNote(request.payload)) })),
    );
    ring.on("map", () => this.#forgetDeparted());
    ring.on("clients", () => this.#forgetDeparted());
  }

  /** Attaches the note to every later lease, until the reader confirms it. Returns how long earlier leases may last. */
  add({ reader, sessions, partitions }: AddressedNote): number {
    const sponsored = this.#of(reader);
    sponsored.version++;
    for (const [session, request] of sessions)
      sponsored.sessions.set(session, Math.max(request, sponsored.sessions.get(session) ?? 0));
    for (const partition of partitions) sponsored.partitions.add(partition);
    return Math.max(Math.ceil(sponsored.endsAtMs - this.#runtime.monotonicMs()), 0);
  }

  #grant(reader: PeerIdentity, appliedVersion: number): Grant {
    const ring = this.#ring;
    // Once its own lease has ended or it has left, this node may be removed from the map, and gets no more notes.
    const isListed = isListedAlive(ring.map, ring.peers.self) && ring.state !== "left";
    const leaseMs = Math.floor(Math.min(ring.leaseLeftMs / driftFactor, readLeaseMs));
    // A reader whose machine was suspended may not know that it was declared dead.
    if (!isListed || leaseMs <= 0 || this.#departed.has(reader.incarnation)) return { leaseMs: 0 };
    const nowMs = this.#runtime.monotonicMs();
    if (!this.#resumes.trustsLeases(nowMs)) return { leaseMs: 0 };
    const sponsored = this.#of(reader.incarnation);
    const { version, sessions, partitions } = sponsored;
    sponsored.endsAtMs = Math.max(sponsored.endsAtMs, nowMs + leaseMs * driftFactor);
    if (appliedVersion !== version)
      return { leaseMs, notes: { version, sessions: [...sessions], partitions: [...partitions] } };
    if (sessions.size > 0) sessions.clear();
    if (partitions.size > 0) partitions.clear();
    return { leaseMs };
  }

  #of(reader: string): Sponsored {
    let sponsored = this.#readers.get(reader);
    if (sponsored === undefined) {
      sponsored = { endsAtMs: 0, version: 0, sessions: new Map(), partitions: new Set() };
      this.#readers.set(reader, sponsored);
    }
    return sponsored;
  }

  #forgetDeparted(): void {
    this.#departed = this.#ring.departed();
    for (const reader of this.#readers.keys()) if (this.#departed.has(reader)) this.#readers.delete(reader);
  }
}
