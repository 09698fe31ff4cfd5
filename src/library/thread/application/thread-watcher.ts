/** A watch whose `Watcher` is on the node's thread. If that thread is replaced, the new watcher begins with a gap. */
import type { Change, Filter } from "../../../node/watches/change.ts";
import type { KeyWatcher } from "../../node/node-handle.ts";
import { ignoreClosedError, type ThreadLink } from "./thread-link.ts";

export class ThreadWatcher implements KeyWatcher {
  readonly #link: ThreadLink;
  readonly #id: number;
  readonly #filter: Filter;
  readonly #changes: Change[] = [];
  /** The running request for changes, which concurrent calls of {@link next} share. */
  #fetching: Promise<void> | undefined;
  #isClosed = false;

  constructor(link: ThreadLink, id: number, filter: Filter) {
    this.#link = link;
    this.#id = id;
    this.#filter = filter;
  }

  async next(): Promise<Change | undefined> {
    while (this.#changes.length === 0 && !this.#isClosed) {
      this.#fetching ??= this.#fetch();
      await this.#fetching;
    }
    return this.#isClosed ? undefined : this.#changes.shift();
  }

  close(): void {
    this.#isClosed = true;
    this.#link.call("closeWatch", this.#id).catch(() => {});
  }

  async #fetch(): Promise<void> {
    const changes =
      (await this.#link.call("nextChanges", this.#id, this.#filter).catch(ignoreClosedError)) ?? [];
    for (const change of changes) this.#changes.push(change);
    this.#isClosed ||= changes.length === 0;
    this.#fetching = undefined;
  }
}
