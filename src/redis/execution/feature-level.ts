/** Commands that need a feature level. Their planners check it, because a script at the owner bypasses the router's check. */
import { type Feature, supports } from "../../config/features.ts";
import type { CommandDefinition } from "./command-definition.ts";
import type { Planner } from "./reply-plan.ts";

/** This error aborts a transaction, as the unknown-command error does on older nodes. */
export const upgradeIncomplete =
  "ERR UPGRADE_INCOMPLETE the cluster may have nodes of an older release that doesn't support this command: see `ringcache upgrade`";

type Planned = Omit<CommandDefinition, "group"> & { readonly plan: Planner };

export function requiring(
  feature: Feature,
  commands: Readonly<Record<string, Planned>>,
): Record<string, Planned> {
  const checked =
    (plan: Planner): Planner =>
    (args, nowMs, ring, runtime, session) =>
      supports(ring.featureLevel, feature) ? plan(args, nowMs, ring, runtime, session) : upgradeIncomplete;
  return Object.fromEntries(
    Object.entries(commands).map(([name, command]) => [name, { ...command, plan: checked(command.plan) }]),
  );
}
