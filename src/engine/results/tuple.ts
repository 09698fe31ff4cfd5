/** Results with several fields. On the wire they are lists, and in the source their fields have names. */
import type { Result } from "./result.ts";

declare const fieldsOf: unique symbol;
declare const fieldName: unique symbol;

/** A list with the fields `F`. Its items have no useful type, so only its codec can read them. */
export type Tuple<F> = readonly Result[] & { readonly [fieldsOf]: F };

/** Narrows a result that is either a tuple or no list at all. */
export function isTuple<R extends Result>(result: R): result is Extract<R, Tuple<unknown>> {
  return Array.isArray(result);
}

export interface TupleCodec<F> {
  encode(fields: F): Tuple<F>;
  decode(tuple: Tuple<F>): F;
}

/** Each field's type carries its name, so the compiler tells two numbers apart. */
type Named<F> = { readonly [N in keyof Required<F>]: WithName<F[N], N> };
type WithName<T, N> = T extends null | undefined ? T : T & { readonly [fieldName]?: N };

/**
 * Defines the codec of a tuple. It doesn't compile unless `decode` finds every field where `encode` has put it. Each
 * tuple has its own two functions, because a loop over the names would be megamorphic.
 */
export function tupleCodec<F>(): <const Items extends readonly (Result | undefined)[]>(
  encode: (fields: Named<F>) => Items,
  decode: (items: NoInfer<Items>) => Named<F>,
) => TupleCodec<F> {
  return (encode, decode) => ({ encode, decode }) as unknown as TupleCodec<F>;
}

/** For a tuple with optional fields. Absent ones at its end are left out, and the others become null. */
export function trimmed<const Items extends readonly unknown[]>(items: Items): Items {
  const list = items as unknown as unknown[];
  while (list[list.length - 1] === undefined) list.pop();
  for (let i = 0; i < list.length; i++) list[i] ??= null;
  return items;
}
