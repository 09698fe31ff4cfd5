// @ts-check
/**
 * Deliberate bugs in the readers' leases, and in reads beside a slow owner.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const leases = {
  /** A write proceeds when the sponsors have its note, although their earlier leases still run. */
  noteWithoutWait: [
    { file: "node/leases/revocations.ts", code: "decodeGrant(reply).leaseMs * driftFactor", becomes: "0" },
  ],
  /** A reader extends its lease without suspending the session that a note names. */
  ignoreNote: [{ file: "node/near/owner-session.ts", within: "suspend", becomes: "" }],
  /** An owner sends its note to only one of the sponsors. */
  noteToOneSponsor: [
    {
      file: "node/leases/revocations.ts",
      code: "sponsors.map(expiryAt)",
      becomes: "sponsors.slice(0, 1).map(expiryAt)",
    },
  ],
  /** A reader uses the lease of a sponsor that the owner hasn't confirmed. */
  unconfirmedSponsor: [
    {
      file: "node/near/owner-session.ts",
      code: "this.#options.lease.endAmong(this.#sponsors)",
      becomes: "this.#options.lease.endsAtMs",
    },
  ],
  /** The leases of a crashed sponsor count as ended. */
  crashEndsLeases: [
    {
      file: "node/leases/revocations.ts",
      code: "reply === undefined ? leaseExpiryMs : decodeGrant(reply).leaseMs * driftFactor",
      becomes: "reply === undefined ? 0 : $&",
    },
  ],
  /** A new owner only waits one lease for a silent reader, whose sponsors go on renewing it. */
  revokeWithoutNotes: [
    { file: "node/leases/revocations.ts", code: "this.note(note, members, isWanted)", becomes: "undefined" },
  ],
  /** A replica tracks a dirty key for the near cache, although another replica may answer with the older value. */
  trackDirtyKey: [
    {
      file: "node/replica-reads/readable-replica.ts",
      code: "this.#isDirty(hash) || this.#markerLsn > this.#visible",
      becomes: "false",
    },
  ],
  /** A former owner has to ask its successor for the right to read. */
  formerOwnerWaits: [{ file: "node/replica-reads/replica-reader.ts", within: "handed", becomes: "" }],
  /** A replica is asked although the caller has an unfinished earlier write of the key. */
  hedgeOvertakesWrite: [
    {
      file: "node/routing/routed-operation.ts",
      code: "hash === place.hash && isWrite",
      becomes: "false",
    },
  ],
  /** A replica answers although the caller's earlier invalidation affects the entry. */
  hedgeOvertakesMarker: [
    { file: "node/replica-reads/replica-reader.ts", within: "hasSelector", becomes: "return false;" },
  ],
  /** A replica is asked although the read was sent with a later write of the key. */
  hedgeAfterLaterWrite: [{ file: "node/routing/routed-operation.ts", within: "#overtake", becomes: "" }],
  /** The token of a load that a replica has answered isn't returned. */
  keepLateToken: [
    { file: "node/routing/unwanted-load.ts", code: "loaded?.status !== Status.granted", becomes: "true" },
  ],
  /** A write overtakes the caller's read that waits for its lease. */
  overtakeLapsedHit: [{ file: "library/near/lapsed-hits.ts", within: "precede", becomes: "" }],
  /** A bulk read that has waited for its lease is queued in a chunk that has ended, and never sent. */
  queueInEndedChunk: [
    { file: "library/requests/reading.ts", code: "rules.afterWait ?? rules", becomes: "rules" },
    {
      file: "library/requests/key-chunk.ts",
      code: 'invariant(index !== undefined, "an operation was queued after its key had been added");',
      becomes: "if (index === undefined) return new Promise(() => {});",
    },
  ],
  /** An owner shows that an entry is gone before the marker is committed. */
  readPastMarker: [
    {
      file: "node/partition/owned-partition.ts",
      code: "!this.#uncommitted.has(markerHash)",
      becomes: "true",
    },
  ],
};
