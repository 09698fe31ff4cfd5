/** The part of `pg` that `postgresTable` uses. */
import { type EventEmitter, getEventListeners } from "node:events";
import { raceTimeout, systemRuntime } from "../../base/runtime.ts";
import {
  type PrepareValue,
  prepareValueOf,
  type QueryClass,
} from "../../query-cache/analysis/prepare-value.ts";

/** A `pg.Pool`. */
export interface TablePool {
  connect(): Promise<unknown>;
  end(): Promise<void>;
  readonly options: object;
  readonly ending: boolean;
}

/** @internal Every value is PostgreSQL's text, so that it doesn't depend on the application's parsers. */
export type TextRow = Readonly<Record<string, string | null>>;

/** @internal */
export interface TextResult {
  readonly rows: readonly TextRow[];
  readonly fields: readonly { name: string; dataTypeID: number; dataTypeModifier: number }[];
}

/** @internal */
export interface Connection {
  query(text: string, values?: readonly unknown[]): Promise<TextResult>;
  /** The application's parser for a type. */
  parserOf(oid: number): (text: string) => unknown;
  /** The application's conversion of parameters. */
  prepareValue(): PrepareValue;
  /** The same object for as long as the connection is open. */
  readonly client: object;
}

interface Client {
  query(config: object): Promise<TextResult>;
  getTypeParser(oid: number, format: "text"): (text: string) => unknown;
  on(name: "error", listener: () => void): unknown;
  off(name: "error", listener: () => void): unknown;
  release(isBroken: boolean): void;
}

const endingCheckMs = 100;
const asText = { getTypeParser: () => (text: string) => text };

/** @internal As `pool.query` does, it closes the connection after an error. That ends any transaction, and lets a script exit between retries. */
export async function withConnection<T>(
  pool: TablePool,
  work: (connection: Connection) => Promise<T>,
): Promise<T> {
  const client = pool.ending ? undefined : await clientOf(pool);
  if (client === undefined) {
    // A script that has ended its pool may still have unsaved entries.
    const spare: TablePool & EventEmitter = Reflect.construct(pool.constructor, [pool.options]);
    // These may set a role or a search path.
    for (const event of ["connect", "acquire"]) {
      spare.removeAllListeners(event);
      for (const listener of getEventListeners(pool as typeof spare, event))
        spare.on(event, listener as () => void);
    }
    return await withConnection(spare, work).finally(() => spare.end());
  }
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
      prepareValue: () => prepareValueOf((client.constructor as unknown as { Query: QueryClass }).Query)(),
      client,
    });
  } catch (error) {
    broke();
    throw error;
  } finally {
    if (!isBroken) client.off("error", broke);
    client.release(isBroken);
  }
}

/** Undefined if the pool ends first. `pg` then neither serves its queue nor emits an event. */
async function clientOf(pool: TablePool): Promise<Client | undefined> {
  const connecting = pool.connect() as Promise<Client>;
  while (!pool.ending) {
    const client = await raceTimeout(systemRuntime, connecting, endingCheckMs, () => undefined);
    if (client !== undefined) return client;
  }
  connecting.then((late) => late.release(false)).catch(() => {});
  return undefined;
}
