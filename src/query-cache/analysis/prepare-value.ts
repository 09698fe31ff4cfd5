/** Finds the function with which `pg` converts a parameter. */

/** Serializes a parameter. */
export type PrepareValue = (value: unknown, index: number) => unknown;

/** `pg.Query`. */
export type QueryClass = new (text: string) => { prepare(connection: object): void };

/**
 * The result returns the function that `pg` would use now, because applications may replace it. It is taken from the Bind
 * message of a query that is never sent, because only recent versions export it.
 */
export function prepareValueOf(Query: QueryClass): () => PrepareValue {
  let query: InstanceType<QueryClass>;
  let found: PrepareValue;
  const ignore = (): void => {};
  const connection = {
    ...{ parse: ignore, describe: ignore, execute: ignore, sync: ignore },
    bind({ valueMapper }: { valueMapper: PrepareValue }): void {
      found = valueMapper;
    },
  };
  return () => {
    query ??= new Query("");
    query.prepare(connection);
    return found;
  };
}
