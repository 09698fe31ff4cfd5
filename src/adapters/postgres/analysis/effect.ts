/** What a statement or function may do. Each level includes the lower ones. */
export const Effect = {
  /** Its result depends only on rows, parameters and the session's context, so it can be cached. */
  pure: 0,
  /** It changes nothing, but its result may vary. */
  readOnly: 1,
  /** It may change the session's context. */
  session: 2,
  /** It may change rows. Their triggers may change the session. */
  rows: 3,
  /** It may change anything, including the catalog. */
  catalog: 4,
} as const;
export type Effect = (typeof Effect)[keyof typeof Effect];

export interface Assessment {
  readonly effect: Effect;
  /** Why the statement can't be cached. Undefined if it is pure. It never quotes a literal. */
  readonly refusal?: string;
}

export const pure: Assessment = { effect: Effect.pure };

/** Returns the assessment with the higher effect, or the earlier one of two equals. */
export function atLeast(current: Assessment, effect: Effect, refusal: string): Assessment {
  return effect > current.effect ? { effect, refusal } : current;
}

export function higherOf(a: Effect, b: Effect): Effect {
  return a > b ? a : b;
}
