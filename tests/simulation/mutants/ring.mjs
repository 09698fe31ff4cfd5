// @ts-check
/**
 * Deliberate bugs in membership, leases, the partition map and handovers.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const ring = {
  /** A sealed partition is unsealed after a timeout, although the outcome of the ownership switch is still unknown. */
  unsealByTimer: [
    {
      file: "ring/ownership/ownership.ts",
      code: "ownershipEpoch.handover.sentOnEpoch = base.epoch;",
      becomes: `$& this.#options.runtime.after(300, () => {
          if (ownershipEpoch.state === "sealed" && !this.#stopped) this.#serve(ownershipEpoch);
        });`,
    },
  ],
  /** A lease or peer lease is measured from the arrival of the reply instead of from before the request was sent. */
  leaseFromAnswer: [
    {
      file: "ring/health/peer-heartbeats.ts",
      code: "ping.sentAtMs + this.#requestedMs",
      becomes: "this.#options.runtime.monotonicMs() + this.#requestedMs",
    },
    {
      file: "ring/membership/membership.ts",
      code: "sentAtMs + leaseMs",
      becomes: "runtime.monotonicMs() + leaseMs",
    },
  ],
  /** The next owner is assigned while `onRelease` is still running. */
  ownBeforeRelease: [
    {
      file: "ring/ownership/handovers.ts",
      code: "await Promise.all(steps.filter(isCurrent).map((step) => this.#release(step)))",
      becomes:
        "await Promise.race([Promise.all(steps.filter(isCurrent).map((step) => this.#release(step))), new Promise((next) => runtime.after(1, next))])",
    },
  ],
  /** A member record that has expired is taken as proof of death. */
  expiryIsDeath: [
    {
      file: "ring/resources.ts",
      code: "{ leaseMs, isRenewal: isRenewalOf }",
      becomes: "{ ...$&, ttlMs: leaseMs }",
    },
  ],
  /** A member is declared dead though its record was renewed since it was seen. */
  verdictOnRenewed: [
    {
      file: "ring/membership/mark-dead.ts",
      code: "revision === 0 ? bucket.create(key, value) : bucket.update(key, value, revision)",
      becomes: "((revision: number) => $&)((await bucket.get(key))?.revision ?? revision)",
    },
  ],
  /** A refused connection is taken as proof of death. */
  refusalIsDeath: [
    { file: "ring/health/crash-detector.ts", within: "linkEvent", code: "known.isDead", becomes: "true" },
  ],
  /** A map is stored as a delta against a base that isn't known to be in the coordination store. */
  baseIsThere: [
    {
      file: "ring/partition-map/map-bases.ts",
      within: "#storeBase",
      code: "{ return false; }",
      becomes: "return true;",
    },
  ],
  /** A map delta is applied to the wrong base. */
  anyBase: [
    { file: "ring/partition-map/map-bases.ts", within: "#read", code: "this.#find(name)", becomes: "known" },
  ],
  /** A change that an owner requested for one map is applied to a later map. */
  gatherForAnyMap: [
    { file: "ring/ownership/gathered-changes.ts", code: "sameName(asked.base, base)", becomes: "true" },
  ],
  /** A compare-and-set without an answer is taken as failed. */
  timeoutIsFailure: [
    { file: "ring/membership/membership.ts", within: "#checkRecordOwner", becomes: 'return "others";' },
    { file: "ring/partition-map/map-store.ts", code: "unconfirmed++;", becomes: "return;" },
    {
      file: "ring/ownership/ownership.ts",
      code: "() => this.check()",
      becomes: `() => {
          for (const { ownershipEpoch: { handover } } of this.#current()) if (handover) handover.sentOnEpoch = undefined;
          this.check();
        }`,
    },
  ],
  /** A node keeps serving after a pause without checking its lease. */
  resumeWithoutLease: [{ file: "ring/health/fencing.ts", within: "mayServe", becomes: "return true;" }],
  /** A node that was declared dead serves its old data after it rejoins. */
  serveStaleReplica: [
    { file: "node/partition-host/cache-host.ts", code: 'how !== "handed"', becomes: "false" },
    { file: "node/partition-host/cache-host.ts", code: "discard(owned?.data);", becomes: "" },
    {
      file: "node/partition/partitions.ts",
      code: "removed.close(error);",
      becomes: "Reflect.set(this, partition, removed); $&",
    },
    {
      file: "node/routing/router.ts",
      code: "this.ring.serves(partition) ? this.partitions.get(partition) : undefined",
      becomes:
        "this.ring.serves(partition) ? this.partitions.get(partition) : Reflect.get(this.partitions, partition)",
    },
  ],
  /** A batch is executed although the node has lost its lease. */
  batchWithoutLease: [
    { file: "node/routing/batch.ts", code: "ring.leaseLeftMs > 0", becomes: "true" },
    { file: "node/routing/batch.ts", code: "this.#router.ring.leaseLeftMs > 0", becomes: "true" },
    {
      file: "node/routing/served-requests.ts",
      code: "this.#attempt(i, nowMs < leaseEndsAtMs, wallMs, 0)",
      becomes: "this.#attempt(i, true, wallMs, 0)",
    },
  ],
};
