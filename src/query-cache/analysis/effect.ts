import type { Refusal } from "../refusals.ts";

/** The possible side effects of a statement or function. Each level includes the lower ones. */
export const Effect = {
  /** Cacheable: the result depends only on rows, parameters and the session's context. */
  pure: 0,
  /** Changes nothing, but the result may vary. */
  readOnly: 1,
  /** May change the session's context. */
  session: 2,
  /** May take a lock, and so reveal that its previous holder has committed. */
  lock: 3,
  /** Changes only the tables that it names as targets, and what their triggers or rules change. It doesn't include `session`. */
  write: 4,
  /** May change any rows, and the session. */
  rows: 5,
  /** Calls a function that may change anything, including the catalog. */
  catalog: 6,
  /** Is a command that may change the catalog, or is unknown. */
  ddl: 7,
} as const;
export type Effect = (typeof Effect)[keyof typeof Effect];

export interface Assessment {
  readonly effect: Effect;
  /** Why the statement can't be cached, without quoting any of its literals. Undefined for a pure statement. */
  readonly refusal?: Refusal;
}

export const pure: Assessment = { effect: Effect.pure };

/** Raises an assessment to `effect`. If it is already that high, it keeps its earlier refusal. */
export function atLeast(current: Assessment, effect: Effect, message: string): Assessment {
  const [lower, higher] = effect < current.effect ? [effect, current.effect] : [current.effect, effect];
  if (higher === Effect.write && lower >= Effect.session && lower < higher)
    return { effect: Effect.rows, refusal: { message: "it is a write" } };
  return effect > current.effect ? { effect, refusal: { message } } : current;
}

export function higherOf(a: Effect, b: Effect): Effect {
  return a > b ? a : b;
}
