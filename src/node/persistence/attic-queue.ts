/**
 * Moves replicas to the attic in the background, one at a time. The original stays on disk until its attic
 * file is complete.
 */

import { counted } from "../../base/counted.ts";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { isFullError } from "../../disk/disk.ts";
import type { Log } from "../../telemetry/log.ts";
import { discard } from "../partition/partition.ts";
import type { Replica } from "../replication/replica.ts";
import type { Attic } from "./attic.ts";

const retryMs = 2_000;

export interface AtticQueueOptions {
  readonly attic: Attic;
  readonly runtime: Runtime;
  readonly log: Log;
  /** False once the data folder is closed or has failed, after which nothing in it is replaced. */
  isOn(): boolean;
  /** Called when the original may be deleted. */
  moved(partition: number): void;
  failed(error: unknown): void;
}

export class AtticQueue {
  /** By partition. */
  readonly pending = new Map<number, { readonly replica: Replica; readonly done: Promise<void> }>();
  /** Resolves when everything added so far has ended. */
  idle: Promise<void> = Promise.resolve();
  readonly #options: AtticQueueOptions;

  constructor(options: AtticQueueOptions) {
    this.#options = options;
  }

  add(partition: number, replica: Replica): void {
    this.idle = this.idle.then(async () => {
      await this.#move(partition, replica).catch(this.#options.failed);
      this.pending.delete(partition);
      discard(replica);
    });
    this.pending.set(partition, { replica, done: this.idle });
  }

  async #move(partition: number, replica: Replica): Promise<void> {
    const { attic, isOn, log, moved, runtime } = this.#options;
    for (let isFirst = true; isOn(); isFirst = false) {
      try {
        await attic.addDiverged(partition, replica);
        if (isOn()) moved(partition);
        return;
      } catch (error) {
        if (!isFullError(error)) throw error;
        if (isFirst) {
          log.error(
            { event: "salvage-failed", partitions: this.pending.size, error: messageOf(error) },
            `no disk space for the attic: ${counted(this.pending.size, "partition is", "partitions are")} blocked until space is freed`,
          );
        }
        await sleep(runtime, retryMs);
      }
    }
  }
}
