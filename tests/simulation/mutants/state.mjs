// @ts-check
/**
 * Deliberate bugs in the order of calls, hooks and ownership changes.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const state = {
  /** A draining partition still starts new calls. */
  admitWhileDraining: [
    {
      file: "ring/ownership/call-drain.ts",
      code: "ownershipEpoch.admission = depth;",
      becomes: "void ownershipEpoch;",
    },
  ],
  /** A partition is released without waiting for its running handlers. */
  releaseWhileRunning: [
    { file: "ring/ownership/call-drain.ts", code: "runtime.monotonicMs() < untilMs", becomes: "false" },
  ],
  /** A handler that has outlasted the drain still acknowledges its call. */
  ackAbandonedCall: [{ file: "ring/rpc/dispatcher.ts", within: "abandon", becomes: "" }],
  /** A partition is handed over without `onRelease`. */
  handWithoutRelease: [
    { file: "ring/ownership/handovers.ts", code: "hooks.onRelease.length === 0", becomes: "true" },
  ],
  /** A closing node leaves before `onRelease` has run for the partitions that it couldn't hand over. */
  closeBeforeRelease: [
    { file: "ring/departure.ts", within: "leave", code: "await this.#options.release();", becomes: "" },
  ],
  /** A node with a disk withdraws while `onRelease` is still running. */
  withdrawBeforeRelease: [
    {
      file: "ring/departure.ts",
      within: "withdraw",
      code: "await this.#options.release();",
      becomes: "void this.#options.release();",
    },
  ],
  /** A partition is served while `onOwn` is still running. */
  serveBeforeOwn: [
    {
      file: "ring/ownership/activations.ts",
      code: "await hooks.own(ownershipEpoch, reason, () => isOpening() && !held.isClosing && !isGivenBack());",
      becomes: `void hooks.own(ownershipEpoch, reason, () => !held.isClosing);
        return this.#activate(ownershipEpoch);`,
    },
  ],
  /** A partition is served although `onOwn` has failed. */
  serveAfterFailedOwn: [
    {
      file: "ring/ownership/activations.ts",
      code: 'ownershipEpoch.hooks === "owned" || isServedOnStandby',
      becomes: "true",
    },
  ],
  /** A hook that fails after ownership has ended counts as finished, so `onRelease` follows a failed `onOwn`. */
  releaseAfterFailedOwn: [
    {
      file: "ring/ownership/hooks.ts",
      code: "if (this.retries) return { error };",
      becomes: "if (isRepeated) return { error };",
    },
  ],
  /** A partition whose `onOwn` keeps failing can't be handed over. */
  pinUnloaded: [
    { file: "ring/ownership/ownership-epoch.ts", within: "isMovable", becomes: 'return state === "active";' },
  ],
  /** While `onOwn` keeps failing, the previous owner stays a replica, and so can't leave. */
  pinPreviousOwner: [
    {
      file: "ring/ownership/ownership-epoch.ts",
      within: "replicasToDrop",
      code: "this.isMovable(ownershipEpoch)",
      becomes: 'ownershipEpoch.state === "active"',
    },
  ],
  /** A move continues although `onRelease` has failed. */
  handAfterFailedRelease: [
    {
      file: "ring/ownership/handovers.ts",
      code: 'isCurrent(step) && ownershipEpoch.hooks === "owned"',
      becomes: "false",
    },
  ],
  /** After a failed `onRelease`, `onOwn` loads over the unsaved state. */
  ownAfterFailedRelease: [
    {
      file: "ring/ownership/ownership.ts",
      within: "#resume",
      becomes: 'if (ownershipEpoch.state === "sealed") ownershipEpoch.hooks = "released"; $&',
    },
  ],
  /** A serial handler starts while another has its key. */
  overlapHandlers: [
    {
      file: "ring/rpc/dispatcher.ts",
      code: "runHandler(execution, () => handler.run(payload, context))",
      becomes: "void $&",
    },
  ],
  /** A call is sent to the new owner while earlier calls may still come back from the old one. */
  overtakeResentCall: [
    {
      file: "ring/rpc/owner-calls.ts",
      code: "route.unconfirmed > 0 && route.ownershipEpoch !== ownershipEpoch",
      becomes: "false",
    },
  ],
  /** A load leaves no marker, so the next owner takes an interrupted one for complete. */
  loadWithoutMarker: [
    {
      file: "node/partition-host/load-marker.ts",
      code: "owned.apply(putOf(markerKey, noBytes, { flags: Flag.pinned }));",
      becomes: "",
    },
  ],
  /** The marker outlives its load, so the next owner loads over acknowledged writes. */
  keepLoadMarker: [
    { file: "node/partition-host/load-marker.ts", code: "owned.remove(keyOf(markerKey));", becomes: "" },
  ],
};
