/** What a near cache on the node's own thread needs from the node's replicas and router. */
import { keyOf } from "../../storage/span.ts";
import type { Tracked } from "../near/near-reader.ts";
import { hashOf, libraryCaller } from "./key-order.ts";
import type { Router } from "./router.ts";

export class NearNeighbours {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
  }

  /** Has this node's replica invalidate the key when it is next written. Undefined: only the owner can track it. */
  trackAtReplica(partition: number, key: Buffer, nowMs: number): Tracked | undefined {
    return this.#router.replicas?.leased(partition, nowMs)?.track(keyOf(key));
  }

  /** Identifies the key for {@link hasEarlier}. */
  orderOf(key: Buffer): number {
    return hashOf(keyOf(key), libraryCaller);
  }

  /** Whether the library has an unfinished operation on the key, which a read must not overtake. */
  hasEarlier(partition: number, order: number): boolean {
    return this.#router.hasEarlierOnKey(partition, order);
  }
}
