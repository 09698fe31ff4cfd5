/** What `worlds/state-world.ts` and its two applications need from each other. */
import type { DataOptions } from "../../../src/node/persistence/persistence.ts";
import type { Ring } from "../../../src/ring/ring.ts";
import type { RingOptions } from "../../../src/ring/ring-options.ts";
import type { Conditions, Instance, StateHooks } from "../checks/state-hooks.ts";
import type { Random } from "../random.ts";

export interface WorkloadOptions {
  readonly random: Random;
  readonly conditions: Conditions;
  readonly hooks: StateHooks;
  trace(who: string, what: string): void;
  violation(what: string): void;
}

export type StartOptions = Pick<RingOptions, "config" | "coordination" | "runtime" | "transport" | "log"> & {
  readonly data: DataOptions | undefined;
};

/** An application that has joined. */
export interface Started {
  readonly ring: Ring;
  /** Makes a few calls, and resolves when they have ended. */
  act(): Promise<unknown>;
  /** Calls every key of a cluster at rest. */
  probe(): Promise<unknown>;
  close(): Promise<void>;
}

export interface StateWorkload {
  start(instance: Instance, options: StartOptions): Promise<Started>;
  /** Checks the database after all instances have closed. */
  finish(): void;
}
