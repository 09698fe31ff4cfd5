/**
 * The simulator's API for tests that run many seeds. `vitest.config.ts` replaces this module with its bundle, which has
 * its own copy of the sources: import `activeMutant` from here too.
 */

export { PeerHeartbeats } from "../../src/ring/health/peer-heartbeats.ts";
export { Owner } from "../support/owner.ts";
export { AppWorld } from "./app-world.ts";
export { DeploymentWorld } from "./deployment-world.ts";
export { DiskWorld } from "./disk-world.ts";
export { activeMutant } from "./mutants/active.ts";
export { NestedWorld } from "./nested-world.ts";
export { OperatorWorld } from "./operator-world.ts";
export { disableDiagnostics } from "./pool.ts";
export { everything, type ProfileName, profiles } from "./profiles.ts";
export { slowJournalCleanup, unreportedDiskFailure } from "./races.ts";
export { runScenario } from "./scenario.ts";
export { tagRaces } from "./tag-races.ts";
export { TransactionWorld } from "./transaction-world.ts";
export { WatchWorld } from "./watch-world.ts";
