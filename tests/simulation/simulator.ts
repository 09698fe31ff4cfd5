/**
 * The simulator's API for tests that run many seeds. `vitest.config.ts` replaces this module with its bundle, which has
 * its own copy of the sources: import `mutants` from here too.
 */
export { mutants } from "../../src/base/mutants.ts";
export { AppWorld } from "./app-world.ts";
export { DeploymentWorld } from "./deployment-world.ts";
export { DiskWorld } from "./disk-world.ts";
export { NestedWorld } from "./nested-world.ts";
export { OperatorWorld } from "./operator-world.ts";
export { disableDiagnostics } from "./pool.ts";
export { everything, type ProfileName, profiles } from "./profiles.ts";
export { slowJournalCleanup, unreportedDiskFailure } from "./races.ts";
export { runScenario } from "./scenario.ts";
export { tagRaces } from "./tag-races.ts";
export { TransactionWorld } from "./transaction-world.ts";
export { WatchWorld } from "./watch-world.ts";
