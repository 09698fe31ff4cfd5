/**
 * Triggers checks for new revisions. `fs.watch` is fast but may miss events or be unavailable, so the folder
 * is also polled.
 */
import { type FSWatcher, watch } from "node:fs";
import { type Runtime, type Timer, untilNext } from "../../base/runtime.ts";
import type { Demand } from "../bucket-mirror.ts";
import type { RevisionLog } from "./revision-log.ts";

const pollMs = 1_000;
const pollWithoutWatcherMs = 100;

export class ChangeHints {
  readonly #runtime: Runtime;
  readonly #refresh: () => void;
  #watcher: FSWatcher | undefined;
  #timer: Timer | undefined;
  #log: RevisionLog | undefined;
  #demand: Demand = "none";

  constructor(runtime: Runtime, refresh: () => void) {
    this.#runtime = runtime;
    this.#refresh = refresh;
  }

  follow(log: RevisionLog, demand: Demand): void {
    if (log === this.#log && demand === this.#demand) return;
    this.#log = log;
    this.#demand = demand;
    this.#unwatch();
    this.#timer?.cancel();
    if (demand === "changes") this.#watch(log);
    if (demand !== "none") this.#schedulePoll();
  }

  #watch(log: RevisionLog): void {
    try {
      this.#watcher = watch(log.path, { persistent: false }, (_event, name) => {
        // Deletions are left to the poll: a folder that was recreated at once would make `rm -r` fail.
        if (name === null || Number(name) > log.head.revision) this.#refresh();
      }).on("error", () => this.#unwatch());
    } catch {
      // Usually the limit of inotify instances. Polling takes over.
    }
  }

  #unwatch(): void {
    this.#watcher?.close();
    this.#watcher = undefined;
  }

  #schedulePoll(): void {
    const isPollingOnly = this.#demand === "changes" && this.#watcher === undefined;
    this.#timer = this.#runtime.after(
      untilNext(this.#runtime, isPollingOnly ? pollWithoutWatcherMs : pollMs),
      () => {
        this.#schedulePoll();
        this.#refresh();
      },
    );
  }
}
