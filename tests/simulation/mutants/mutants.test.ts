/**
 * Tests the simulator with known bugs. Each mutant is enabled alone and must be found within a given number
 * of seeds, under a profile that triggers it. The seed that finds it must pass without the mutant.
 */
import { afterEach, expect, onTestFinished, test } from "vitest";
import type { CallHandler } from "../../../src/peers/messages.ts";
import { SilenceWatch } from "../../../src/peers/silence.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { ManualRuntime } from "../../support/manual-runtime.ts";
import { until } from "../../support/recorder.ts";
import { a, b } from "../../support/ring/owner.ts";
import {
  AppWorld,
  activeMutant,
  BackedWorld,
  CallWorld,
  DeploymentWorld,
  DiskWorld,
  disableDiagnostics,
  leaseRaces,
  NestedWorld,
  OperatorWorld,
  OrderWorld,
  Owner,
  PeerHeartbeats,
  type ProfileName,
  profiles,
  runScenario,
  StateWorld,
  slowJournalCleanup,
  TransactionWorld,
  tagRaces,
  unreportedDiskFailure,
  WatchWorld,
} from "../simulator.ts";
import { mutants } from "./catalogue.mjs";

type Bug = keyof typeof mutants;
/** A cluster profile, or one of the other simulations: see the `*-world.ts` and `*races.ts` files. */
type World =
  | ProfileName
  | "applications"
  | "backed"
  | "calls"
  | "nested"
  | "order"
  | "state"
  | "watchers"
  | "deployments"
  | "operator"
  | "transactions"
  | "one disk"
  | "one disk with bit rot"
  | "tag races"
  | "lease races"
  | "slow cleanup"
  | "unreported failure";

const processes = 8;

interface Found {
  readonly profile: World;
  /** The mutant must be found by a seed from 1 to this number. */
  readonly seeds: number;
  /**
   * A seed known to find the mutant, tried first. Mutants that share a seed also share the control run.
   * Default: 1.
   */
  readonly first?: number;
}

const bugs: Record<Bug, Found> = {
  unsealByTimer: { profile: "handovers", seeds: 60, first: 5 },
  ackBeforeReplicas: { profile: "failovers", seeds: 20, first: 2 },
  acceptOlderTerm: { profile: "blackouts", seeds: 60, first: 59 },
  leaseFromAnswer: { profile: "blackouts", seeds: 100, first: 92 },
  deleteBeforeActive: { profile: "handovers", seeds: 10 },
  readUnreplicated: { profile: "failovers", seeds: 150, first: 2 },
  expiryIsDeath: { profile: "everything", seeds: 20, first: 2 },
  verdictOnRenewed: { profile: "lateWatches", seeds: 10, first: 2 },
  refusalIsDeath: { profile: "everything", seeds: 20 },
  timeoutIsFailure: { profile: "everything", seeds: 20, first: 15 },
  baseIsThere: { profile: "blackouts", seeds: 40, first: 2 },
  anyBase: { profile: "everything", seeds: 10 },
  gatherForAnyMap: { profile: "mediumClusters", seeds: 100, first: 7 },
  resumeWithoutLease: { profile: "isolatedNodes", seeds: 10, first: 2 },
  serveStaleReplica: { profile: "blackouts", seeds: 10, first: 4 },
  batchWithoutLease: { profile: "isolatedNodes", seeds: 40, first: 5 },
  overtakeOnRetry: { profile: "pipelines", seeds: 100 },
  forgetUnchanged: { profile: "pipelines", seeds: 100, first: 37 },
  readWithoutLease: { profile: "lease races", seeds: 120, first: 16 },
  dropWhileLeased: { profile: "lease races", seeds: 120, first: 6 },
  readDirtyKey: { profile: "unevenReplicas", seeds: 200, first: 8 },
  visibleUnderLock: { profile: "transactions", seeds: 100, first: 4 },
  replicaReadOvertakes: { profile: "replicaReads", seeds: 100 },
  writeWhenFull: { profile: "noEviction", seeds: 10 },
  keepDroppedReplica: { profile: "everything", seeds: 10, first: 3 },
  missCallOff: { profile: "replans", seeds: 100, first: 5 },
  unknownIsDelete: { profile: "atomicBatches", seeds: 10, first: 2 },
  syncWithoutTags: { profile: "tags", seeds: 40, first: 21 },
  fixWithoutTags: { profile: "applications", seeds: 100, first: 2 },
  syncWithoutTagIndex: { profile: "tag races", seeds: 20, first: 2 },
  noMatchBeforeCommit: { profile: "tag races", seeds: 20, first: 5 },
  noMatchBeforeReaders: { profile: "tag races", seeds: 20 },
  markerSparesReaders: { profile: "applications", seeds: 20, first: 4 },
  ackBeforeReaders: { profile: "tag races", seeds: 20 },
  ignoreReaders: { profile: "lease races", seeds: 120, first: 5 },
  ignoreClients: { profile: "lease races", seeds: 120, first: 13 },
  keepOvertakenEntry: { profile: "nearCaches", seeds: 10 },
  nearWithoutLease: { profile: "nearCaches", seeds: 60, first: 13 },
  lostIsDropped: { profile: "lostInvalidations", seeds: 100, first: 11 },
  handBeforeReaders: { profile: "lease races", seeds: 120, first: 14 },
  ackBeforeInvalidating: { profile: "threads", seeds: 20, first: 2 },
  deadThreadIsDeadProcess: { profile: "deadThreads", seeds: 100, first: 5 },
  nearReadOvertakes: { profile: "threads", seeds: 40 },
  noteWithoutWait: { profile: "lease races", seeds: 120, first: 2 },
  ignoreNote: { profile: "lease races", seeds: 120, first: 1 },
  noteToOneSponsor: { profile: "lease races", seeds: 120 },
  unconfirmedSponsor: { profile: "lease races", seeds: 120, first: 3 },
  crashEndsLeases: { profile: "lease races", seeds: 120, first: 4 },
  revokeWithoutNotes: { profile: "lease races", seeds: 120, first: 5 },
  trackDirtyKey: { profile: "lostInvalidations", seeds: 100, first: 48 },
  formerOwnerWaits: { profile: "lease races", seeds: 120, first: 15 },
  hedgeOvertakesWrite: { profile: "lease races", seeds: 120, first: 7 },
  hedgeOvertakesMarker: { profile: "lease races", seeds: 120, first: 8 },
  hedgeAfterLaterWrite: { profile: "lease races", seeds: 120, first: 9 },
  keepLateToken: { profile: "lease races", seeds: 120, first: 10 },
  queueInEndedChunk: { profile: "calls", seeds: 20 },
  overtakeLapsedHit: { profile: "lease races", seeds: 120, first: 11 },
  readPastMarker: { profile: "lease races", seeds: 120, first: 12 },
  acceptOldToken: { profile: "applications", seeds: 10 },
  ignoreOvertaken: { profile: "applications", seeds: 5 },
  ignoreInvalidated: { profile: "applications", seeds: 5 },
  ignoreFloor: { profile: "applications", seeds: 40, first: 11 },
  shareOutdated: { profile: "applications", seeds: 5 },
  skipUncommitted: { profile: "tag races", seeds: 20 },
  overtakeInvalidation: { profile: "order", seeds: 40, first: 2 },
  invalidationOvertakes: { profile: "order", seeds: 40 },
  forgetUnserved: { profile: "order", seeds: 120, first: 5 },
  deleteWithoutWindow: { profile: "nested", seeds: 60, first: 6 },
  skipWithoutWindow: { profile: "nested", seeds: 60, first: 9 },
  ignoreWindows: { profile: "nested", seeds: 40 },
  shareFromWindow: { profile: "nested", seeds: 40 },
  handWithoutWindows: { profile: "nested", seeds: 40, first: 2 },
  promoteWithoutWindow: { profile: "nested", seeds: 40, first: 7 },
  touchRevives: { profile: "applications", seeds: 10 },
  useIsChange: { profile: "applications", seeds: 10 },
  staleIsSame: { profile: "applications", seeds: 100, first: 6 },
  takeOverSilently: { profile: "watchers", seeds: 20, first: 5 },
  sentIsHeard: { profile: "watchers", seeds: 10, first: 6 },
  dropWithoutGap: { profile: "watchers", seeds: 20, first: 4 },
  ownBeforeRelease: { profile: "handovers", seeds: 10, first: 2 },
  admitWhileDraining: { profile: "state", seeds: 100, first: 4 },
  releaseWhileRunning: { profile: "state", seeds: 60 },
  ackAbandonedCall: { profile: "state", seeds: 100, first: 4 },
  handWithoutRelease: { profile: "state", seeds: 60 },
  closeBeforeRelease: { profile: "state", seeds: 60 },
  withdrawBeforeRelease: { profile: "state", seeds: 60, first: 6 },
  serveBeforeOwn: { profile: "state", seeds: 60 },
  serveAfterFailedOwn: { profile: "state", seeds: 60, first: 2 },
  releaseAfterFailedOwn: { profile: "state", seeds: 150, first: 2 },
  pinUnloaded: { profile: "state", seeds: 60, first: 2 },
  pinPreviousOwner: { profile: "state", seeds: 150, first: 56 },
  handAfterFailedRelease: { profile: "state", seeds: 60, first: 7 },
  ownAfterFailedRelease: { profile: "state", seeds: 60, first: 7 },
  overlapHandlers: { profile: "state", seeds: 60 },
  overtakeResentCall: { profile: "state", seeds: 60, first: 5 },
  loadWithoutMarker: { profile: "state", seeds: 150, first: 3 },
  keepLoadMarker: { profile: "state", seeds: 60, first: 12 },
  clearUnsaved: { profile: "backed", seeds: 10 },
  invalidateUnsaved: { profile: "backed", seeds: 10 },
  forgetUnsaved: { profile: "backed", seeds: 10 },
  markNewerAsSaved: { profile: "backed", seeds: 10 },
  updateAnyVersion: { profile: "backed", seeds: 10, first: 2 },
  flushSkipsClaimed: { profile: "backed", seeds: 10 },
  trustUnsavedFromDisk: { profile: "backed", seeds: 100, first: 12 },
  renewVersionFromDisk: { profile: "backed", seeds: 300, first: 12 },
  trustWallClock: { profile: "backed", seeds: 60 },
  loadOverUnsaved: { profile: "backed", seeds: 100, first: 18 },
  ignoreOverdue: { profile: "backed", seeds: 100, first: 7 },
  keepFailingBatch: { profile: "backed", seeds: 20, first: 2 },
  stopWithoutFlush: { profile: "backed", seeds: 60, first: 10 },
  stopWritingBehind: { profile: "backed", seeds: 60, first: 8 },
  promoteStaleDisk: { profile: "disks", seeds: 200, first: 55 },
  keepReplicationId: { profile: "operator", seeds: 200, first: 6 },
  removeBeforeFolderSync: { profile: "one disk", seeds: 10, first: 6 },
  removeNewFiles: { profile: "slow cleanup", seeds: 20, first: 6 },
  answerUnsaved: { profile: "unreported failure", seeds: 20 },
  dropUnjournaled: { profile: "one disk", seeds: 10, first: 7 },
  rotIsTornTail: { profile: "one disk with bit rot", seeds: 100, first: 33 },
  deleteUnsuperseded: { profile: "operator", seeds: 60, first: 2 },
  joinDespiteConflict: { profile: "operator", seeds: 60, first: 14 },
  ignorePositions: { profile: "operator", seeds: 200, first: 10 },
  forgetWhenFenced: { profile: "operator", seeds: 60, first: 9 },
  resumeUnreconciled: { profile: "deployments", seeds: 100, first: 15 },
  bypassSlotLock: { profile: "transactions", seeds: 20, first: 2 },
  bypassReservation: { profile: "transactions", seeds: 100, first: 30 },
  execWithoutLocks: { profile: "transactions", seeds: 20, first: 11 },
  ignoreLostLock: { profile: "transactions", seeds: 300, first: 6 },
  restartWithoutRollback: { profile: "transactions", seeds: 10, first: 2 },
  commitWithoutWaiting: { profile: "transactions", seeds: 300, first: 4 },
  sealWhileLocked: { profile: "transactions", seeds: 100, first: 10 },
};

disableDiagnostics();

/** Control runs that have already passed without a mutant. */
const sound = new Set<string>();

afterEach(() => {
  activeMutant.name = undefined;
});

async function fails(profile: World, seed: number): Promise<boolean> {
  if (profile === "one disk" || profile === "one disk with bit rot") {
    const world = new DiskWorld(
      seed,
      seed % 2 === 0 ? "always" : "everysec",
      profile === "one disk with bit rot",
    );
    return world.run(processes).then(
      () => false,
      () => true,
    );
  }
  if (profile === "applications") return (await new AppWorld(seed).run()).length > 0;
  if (profile === "backed") return (await new BackedWorld(seed).run()).length > 0;
  if (profile === "calls") return (await new CallWorld(seed).run()).length > 0;
  if (profile === "nested") return (await new NestedWorld(seed).run()).length > 0;
  if (profile === "order") return (await new OrderWorld(seed).run()).length > 0;
  if (profile === "state") return (await new StateWorld(seed).run()).length > 0;
  if (profile === "deployments") return (await new DeploymentWorld(seed).run()).length > 0;
  if (profile === "operator") return (await new OperatorWorld(seed).run()).length > 0;
  if (profile === "transactions") return (await new TransactionWorld(seed).run()).length > 0;
  if (profile === "lease races") return (await leaseRaces(seed)).length > 0;
  if (profile === "tag races") return (await tagRaces(seed)).length > 0;
  if (profile === "slow cleanup") return (await slowJournalCleanup(seed)).length > 0;
  if (profile === "unreported failure") return (await unreportedDiskFailure(seed)).length > 0;
  if (profile === "watchers") return (await new WatchWorld(seed).run()).length > 0;
  const { violations } = await runScenario(seed, { profile: profiles[profile] });
  return violations.length > 0;
}

test.each(Object.keys(mutants) as Bug[])("the simulator finds the mutant %s", async (bug) => {
  const { profile, seeds, first = 1 } = bugs[bug];
  activeMutant.name = bug;
  let found: number | undefined;
  for (const seed of new Set([first, ...Array.from({ length: seeds }, (_, i) => i + 1)])) {
    if (await fails(profile, seed)) {
      found = seed;
      break;
    }
  }
  expect(found, `not found within ${seeds} seeds`).toBeDefined();
  activeMutant.name = undefined;
  const run = `${profile} ${found}`;
  if (sound.has(run)) return;
  expect(await fails(profile, found!), `seed ${found} also fails without the mutant`).toBe(false);
  sound.add(run);
});

test("the unsealByTimer mutant unseals a partition while its map write is unanswered", async () => {
  activeMutant.name = "unsealByTimer";
  const node = await Owner.start({ partitions: 12 });
  onTestFinished(() => node.stop());
  node.bucket.faults.push("late", ...new Array<"lost">(20).fill("lost"));
  await node.publish({ 0: { owner: "a", replicas: ["b"], incoming: "b" } });
  await until(() => node.bucket.writes === 1, "the map write was sent");
  await node.runtime.advance(301);
  expect(node.held.isActive(0)).toBe(true);
  await node.bucket.deliverLate();
  await until(() => !node.held.holds(0), "the node sees the handover");
});

test("the leaseFromAnswer mutant counts a peer lease from the reply", () => {
  activeMutant.name = "leaseFromAnswer";
  const runtime = new ManualRuntime();
  const leaseMs = 3_000;
  const pings: CallHandler[] = [];
  const heartbeats = new PeerHeartbeats({
    runtime,
    log: silentLog,
    peers: {
      silence: new SilenceWatch(runtime, Number.POSITIVE_INFINITY),
      handle: () => {},
      call: (_to, _kind, _payload, _timeoutMs, handler) => void pings.push(handler),
      waitingFor: () => 0,
      answersFrom: () => 0,
    },
    leaseMs,
    heartbeatMs: 1_000,
    mayGrant: () => true,
  });
  onTestFinished(() => heartbeats.stop());
  heartbeats.setMembers(a, [b]);
  runtime.stall(1_000);
  pings[0]!.reply(Buffer.of(1));
  runtime.stall(leaseMs - 1);
  expect(heartbeats.holdsPeerLease(b)).toBe(true);
});
