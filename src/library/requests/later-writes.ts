/** Tells a refused batch which of its keys this process has written since. Resending those would reverse the order. */
import type { Request } from "../../engine/keyspace/operation.ts";
import { changesValue, partsOf } from "../../engine/operations/execute.ts";
import type { Span } from "../../storage/span.ts";

/** A list that only its followers keep alive. */
interface Write {
  /** Empty for an invalidation, which may affect any key. */
  readonly keys: readonly Span[];
  next?: Write;
}

export interface WriteFollower {
  /** Returns a test for the keys that have been written so far. */
  written(): (key: Span) => boolean;
  end(): void;
}

export class LaterWrites {
  #followers = 0;
  #last: Write = { keys: [] };

  /** Call it before a request is sent. */
  record(request: Request): void {
    if (this.#followers === 0 || !changesValue(request)) return;
    const write = { keys: partsOf(request).flatMap(({ keys }) => keys) };
    this.#last.next = write;
    this.#last = write;
  }

  /** Collects the writes from now on, until the follower ends. */
  follow(): WriteFollower {
    const first = this.#last;
    this.#followers++;
    return {
      written: () => {
        const names = new Set<string>();
        for (let write = first.next; write !== undefined; write = write.next) {
          if (write.keys.length === 0) return () => true;
          for (const key of write.keys) names.add(key.latin1);
        }
        return (key) => names.has(key.latin1);
      },
      end: () => void this.#followers--,
    };
  }
}
