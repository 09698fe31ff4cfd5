/**
 * The plan for scenarios without a target, which get half the rounds to keep a whole run short.
 *
 * @param {import("../cluster.mjs").Plan} plan
 */
export function shortened(plan) {
  return { ...plan, rounds: Math.ceil(plan.rounds / 2) };
}
