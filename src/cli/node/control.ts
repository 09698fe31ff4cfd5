/** Implements the admin operations (drain, rebalance, forget, upgrade) for a node started from the command line. */

import { RingcacheError } from "../../base/errors.ts";
import type { NodeControl } from "../../http/handlers/control.ts";
import type { CacheNode } from "../../node/node.ts";
import { finishUpgradeMethod, forgetMethod, planMethod } from "../../ring/coordinator/coordinator-calls.ts";
import { requireUpgraded } from "../../ring/coordinator/upgrade.ts";
import { memberOf } from "../../ring/partition-map/partition-map.ts";
import type { Values } from "../args/options.ts";

type ControlledNode = Pick<CacheNode, "ring" | "evacuate">;

/**
 * `node` returns undefined until the node has joined. `leave` is called for each authorized drain request, so
 * possibly more than once.
 */
export function nodeControl(
  values: Values,
  node: () => ControlledNode | undefined,
  leave: () => void,
): NodeControl {
  const joined = (): ControlledNode => {
    const found = node();
    if (found === undefined) throw new RingcacheError("NOT_READY", "This node is still joining the ring.");
    return found;
  };
  const askCoordinator = async <R = void>(method: string, payload?: unknown): Promise<R> => {
    const { ring } = joined();
    if (ring.coordinator === "") {
      throw new RingcacheError("NOT_READY", "The cluster currently has no known coordinator.");
    }
    return await ring.call<R>(ring.coordinator, method, payload);
  };
  return {
    drainFrom: values["drain-from"],
    drainTimeoutMs: values["drain-timeout"],
    drain() {
      const found = joined();
      leave();
      return found.evacuate();
    },
    plan: () => askCoordinator(planMethod),
    async forget(id) {
      const member = memberOf(joined().ring.map, id);
      if (member === undefined) throw new RingcacheError("NODE_UNKNOWN", `No member has the id "${id}".`);
      if (member.dead === "") {
        throw new RingcacheError(
          "NODE_ALIVE",
          `${id} is alive or has only just died: stop it, or retry shortly.`,
        );
      }
      const { incarnation } = member;
      await askCoordinator(forgetMethod, { id, incarnation });
    },
    async finishUpgrade() {
      const { ring } = joined();
      requireUpgraded([...ring.map.members, ...ring.clients], ring.inside().about);
      return await askCoordinator<number>(finishUpgradeMethod);
    },
  };
}
