/** The part of `pg` that `postgresTable` uses. */

/** A `pg.Pool`. */
export interface TablePool {
  connect(): Promise<unknown>;
  end(): Promise<void>;
  readonly options: object;
  readonly ending: boolean;
}

/** @internal Every value is PostgreSQL's text, so that it doesn't depend on the application's parsers. */
export interface TextResult {
  readonly rows: readonly Record<string, string | null>[];
  readonly fields: readonly { readonly name: string; readonly dataTypeID: number }[];
}

/** @internal */
export interface Connection {
  query(text: string, values?: readonly unknown[]): Promise<TextResult>;
  /** The application's parser for a type. */
  parserOf(oid: number): (text: string) => unknown;
}

interface Client {
  query(config: object): Promise<TextResult>;
  getTypeParser(oid: number, format: "text"): (text: string) => unknown;
  on(name: "error", listener: () => void): unknown;
  off(name: "error", listener: () => void): unknown;
  release(isBroken: boolean): void;
}

const asText = { getTypeParser: () => (text: string) => text };

/** @internal After an error, it rolls back any transaction that `work` has begun. */
export async function withConnection<T>(
  given: TablePool,
  work: (connection: Connection) => Promise<T>,
): Promise<T> {
  // A script that has ended its pool may still have unsaved entries.
  const pool = given.ending ? (Reflect.construct(given.constructor, [given.options]) as TablePool) : given;
  const client = (await pool.connect()) as Client;
  let isBroken = false;
  const broke = (): void => {
    isBroken = true;
  };
  // Without a listener, a lost connection would be an uncaught exception.
  client.on("error", broke);
  try {
    return await work({
      query: (text, values) => client.query({ text, values, types: asText }),
      parserOf: (oid) => client.getTypeParser(oid, "text"),
    });
  } catch (error) {
    await client.query({ text: "ROLLBACK" }).catch(broke);
    throw error;
  } finally {
    if (!isBroken) client.off("error", broke);
    client.release(isBroken);
    if (pool !== given) await pool.end();
  }
}
