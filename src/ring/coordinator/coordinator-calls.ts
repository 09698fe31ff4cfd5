/** The RPC methods that members call on the coordinator. */
import type { PeerIdentity } from "../../peers/messages.ts";
import type { ChangeRequest } from "../ownership/gathered-changes.ts";
import type { Handler } from "../rpc/handlers.ts";
import type { Coordinator } from "./coordinator.ts";

export const planMethod = "ring.plan";
export const forgetMethod = "ring.forget";
export const finishUpgradeMethod = "ring.finish-upgrade";
export const changeMethod = "ring.change";

export function serveCoordinator(
  ring: { handle<P, R>(method: string, handler: Handler<P, R>): void },
  coordinator: Coordinator,
): void {
  ring.handle(planMethod, () => coordinator.replan());
  ring.handle(forgetMethod, (member: PeerIdentity) => coordinator.forget(member));
  ring.handle(finishUpgradeMethod, () => coordinator.upgrade.finish());
  ring.handle(changeMethod, (asked: ChangeRequest) => coordinator.gathered.add(asked));
}
