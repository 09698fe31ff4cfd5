/**
 * Lets the last member among the workers of `node:cluster` or PM2 see that a successor is starting. On a busy machine, a
 * node's thread needs seconds to reach the coordination store, so the application's thread opens a local socket at once.
 */
import { createHash } from "node:crypto";
import { laterSiblings } from "../../base/machine.ts";
import { type Runtime, systemRuntime, type Timer } from "../../base/runtime.ts";
import type { StoreAddress } from "../../coordination/address.ts";
import { LocalPresence } from "../../coordination/folder/presence.ts";
import type { Joining } from "../node/joining.ts";

/** For how long a worker counts as starting before its node has started. It may never use its cache. */
const unusedMsMax = 10_000;
const joinMsMax = 60_000;
/** A socket that accepts a connection and doesn't answer within this time belongs to a busy process. */
const probeMs = 100;

export class StartingWorker {
  /** Equal for all workers that have the same parent, store and cluster name. */
  readonly name: string;
  readonly #presence: LocalPresence;
  readonly #unused: Timer;
  #withdraw: (() => void) | undefined;

  constructor(runtime: Runtime, store: StoreAddress, clusterName: string) {
    // Other users of the machine can list the socket's name, so it must not derive from a password.
    const place = store.kind === "folder" ? store.path : store.url.replace(/\/\/.*@/, "//").split("?")[0];
    const digest = createHash("sha256").update(`${place}\0${clusterName}`).digest("hex");
    this.#presence = new LocalPresence(runtime);
    this.name = `starting-${process.ppid}-${digest}`;
    this.#withdraw = this.#presence.registerPresence(this.name);
    // This ends the time in which the process counts as one that loads its modules, so it must outlast `end`.
    runtime.after(unusedMsMax, new LocalPresence(runtime).registerPresence(`${this.name}-${process.pid}`));
    this.#unused = runtime.after(unusedMsMax, () => {
      this.#withdraw?.();
      this.#withdraw = undefined;
    });
  }

  /** Call it when the node starts. The worker then counts as starting until its node has joined, or has failed to. */
  follow(joining: Joining): void {
    this.#unused.cancel();
    this.#withdraw ??= this.#presence.registerPresence(this.name);
    joining.wait(joinMsMax, () => this.end());
    // An attempt that has failed may need something that the old worker holds, such as its port.
    void joining.joinedOrStuck().then(() => joining.status.error.cause !== undefined && this.end());
  }

  end(): void {
    this.#unused.cancel();
    this.#presence.close();
  }
}

/** Whether a {@link StartingWorker} has this name, or one of the new workers, given by PID, has yet to create one. */
export async function isWorkerStarting(
  name: string,
  newWorkers: readonly string[] = laterSiblings(unusedMsMax),
): Promise<boolean> {
  const presence = new LocalPresence(systemRuntime);
  try {
    const isPresent = async (one: string): Promise<boolean> =>
      (await presence.probePresence(one, probeMs)) !== "absent";
    for (const pid of newWorkers) if (!(await isPresent(`${name}-${pid}`))) return true;
    return await isPresent(name);
  } finally {
    presence.close();
  }
}
