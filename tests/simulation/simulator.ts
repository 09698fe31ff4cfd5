/**
 * The simulator's API for tests that run many seeds. `vitest.config.ts` replaces this module with its bundle, which has
 * its own copy of the sources: import `activeMutant` from here too.
 */

export { PeerHeartbeats } from "../../src/ring/health/peer-heartbeats.ts";
export { Owner } from "../support/ring/owner.ts";
export { CallWorld } from "./calls/call-world.ts";
export { everything, type ProfileName, profiles } from "./faults/profiles.ts";
export { activeMutant } from "./mutants/active.ts";
export { disableDiagnostics } from "./pool.ts";
export { AppWorld } from "./worlds/app-world.ts";
export { BackedWorld } from "./worlds/backed-world.ts";
export { DeploymentWorld } from "./worlds/deployment-world.ts";
export { DiskWorld } from "./worlds/disk-world.ts";
export { leaseRaceCount, leaseRaces } from "./worlds/lease-races.ts";
export { NestedWorld } from "./worlds/nested-world.ts";
export { OperatorWorld } from "./worlds/operator-world.ts";
export { OrderWorld } from "./worlds/order-world.ts";
export { slowJournalCleanup, unreportedDiskFailure } from "./worlds/races.ts";
export { runScenario } from "./worlds/scenario.ts";
export { StateWorld } from "./worlds/state-world.ts";
export { tagRaces } from "./worlds/tag-races.ts";
export { TransactionWorld } from "./worlds/transaction-world.ts";
export { WatchWorld } from "./worlds/watch-world.ts";
