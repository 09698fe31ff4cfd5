/**
 * Lets a hook reach the entries of its partitions, which aren't served while it runs. It bypasses the router, where it
 * would queue behind the requests that wait for the hook.
 */
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import { described } from "../config/options.ts";
import type { Request } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/results/result.ts";
import { type HookSettings, wrapHooks } from "../ring/ownership/hook-types.ts";
import type { Ring } from "../ring/ring.ts";
import type { Log } from "../telemetry/log.ts";
import type { OwnedPartition } from "./partition/owned-partition.ts";
import type { Partition } from "./partition/partition.ts";
import type { Partitions } from "./partition/partitions.ts";

/** How often a load checks whether the disk and the replicas have caught up. */
const congestedPollMs = 5;

export type NodeHooks = HookSettings<{ readonly ring: Ring; readonly access: HookAccess }>;

interface Services {
  readonly runtime: Runtime;
  readonly log: Log;
}

/** Gives each call of a hook its access, and revokes that when the call ends. */
export function withAccess(
  options: NodeHooks & Services,
  owner: () => Partitions,
): HookSettings<{ readonly ring: Ring }> {
  return wrapHooks(options, (hook) => async (partitions, context) => {
    // A node that closes without its lease releases as `lost`, but still has the entries.
    const hasEntries = context.reason === "lost" && !partitions.some((one) => context.signalFor(one).aborted);
    const access = new HookAccess(
      context.ring,
      options,
      owner(),
      partitions,
      hasEntries ? "closing" : context.reason,
    );
    try {
      await hook(partitions, { ...context, access });
    } finally {
      access.revoke();
    }
  });
}

export class HookAccess {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly #all: Partitions;
  /** As of the hook's start, because a partition may be lost and owned again meanwhile. */
  readonly #owned: ReadonlyMap<number, OwnedPartition | undefined>;
  readonly #reason: string;
  #isRevoked = false;

  constructor(
    ring: Ring,
    services: Services,
    all: Partitions,
    partitions: readonly number[],
    reason: string,
  ) {
    this.ring = ring;
    this.runtime = services.runtime;
    this.log = services.log;
    this.#all = all;
    this.#owned = new Map(partitions.map((partition) => [partition, all.find(partition)]));
    this.#reason = reason;
  }

  get partitions(): Iterable<number> {
    return this.#owned.keys();
  }

  revoke(): void {
    this.#isRevoked = true;
  }

  /** The key's partition, or undefined if that isn't one of the hook's. */
  partitionOf(key: Buffer): number | undefined {
    const partition = this.ring.partitionFor(key);
    return this.#owned.has(partition) ? partition : undefined;
  }

  /** Throws CLOSED after the hook has ended, or if its partitions are lost. They must not look empty then. */
  requireReadable(): void {
    if (this.#isRevoked)
      throw new RingcacheError("CLOSED", "a hook's cache can't be used after the hook has ended");
    if (this.#reason === "lost") throw lostError();
  }

  /** Like {@link requireReadable}. Also throws HOOK_RESTRICTED. */
  requireWritable(): void {
    this.requireReadable();
    if (this.#reason !== "empty") {
      const message = `only an onOwn with reason "empty" may write: with reason "${this.#reason}", it could overwrite newer entries`;
      throw new RingcacheError("HOOK_RESTRICTED", message);
    }
  }

  /** The result is valid until the next request. Throws CLOSED and the errors of `OwnedPartition.submit`. */
  execute<R extends Result>(partition: number, request: Request<R>): R {
    let outcome: Result = null;
    let failure: RingcacheError | undefined;
    const listener = {
      done(_: number, result: Result): void {
        outcome = result;
      },
      failed(_: number, error: RingcacheError): void {
        failure = error;
      },
    };
    this.#present(partition).submit(request, listener, 0, this.runtime.wallMs(), { isHook: true });
    if (failure !== undefined) throw failure;
    return outcome as R;
  }

  /** For reading only, and valid until the next `await`. Throws CLOSED, and HOOK_RESTRICTED for another partition. */
  dataOf(partition: number): Partition {
    if (this.#owned.has(partition)) return this.#present(partition).data;
    throw new RingcacheError("HOOK_RESTRICTED", `${described(partition)} isn't one of the hook's partitions`);
  }

  /** Whether the partition would refuse a request now, because its disk or a replica is behind. */
  isCongested(partition: number): boolean {
    return this.#present(partition).isCongested;
  }

  /** Lets the event loop run, and waits while the partition is congested. */
  async pause(partition: number): Promise<void> {
    await new Promise<void>((resolve) => this.runtime.soon(resolve));
    while (this.isCongested(partition)) await sleep(this.runtime, congestedPollMs);
  }

  #present(partition: number): OwnedPartition {
    this.requireReadable();
    const owned = this.#owned.get(partition);
    if (owned === undefined || owned !== this.#all.find(partition)) throw lostError();
    return owned;
  }
}

function lostError(): RingcacheError {
  return new RingcacheError(
    "CLOSED",
    "this node has lost the hook's partitions, and their entries with them",
  );
}
