/** Intercepts the server's messages to a `pg` client, to delay them, hide internal queries and replay cached results. */
import type { Parameter } from "../analysis/operands.ts";
import { failed, type Refusal, unreadable } from "../refusals.ts";
import { isStandbySql } from "./context.ts";
import type { PgConnection } from "./driver.ts";
import { isSerialized } from "./parameters.ts";
import type { FieldClass, Message, Recording } from "./recorded-result.ts";

/** Sees each event before the client does. If it returns a promise, this event and all later ones wait for that. */
export type Observer = (name: string, message: Message) => Promise<unknown> | undefined;

/** Returns true to hide an event from the client. */
type Consumer = (name: string, message: Message) => boolean;

export interface CheckedStatement {
  readonly text: string;
  readonly values: readonly Parameter[];
  /** Also prepares the statement under this name. */
  readonly name?: string | undefined;
  readonly recording?: Recording;
  /** The connection is known to lead straight to the primary. Proving that takes as long as a simple statement. */
  readonly isDirect?: boolean;
  /** An error of the check or of the commit undoes the statement's effects, so the client must get it. */
  readonly hasEffects?: boolean;
}

/** The values of a check, and how long the database has taken for its statement. Or why nothing may be concluded from that statement. */
export type Checked = { readonly row: readonly string[]; readonly durationMs: number } | Refusal;

/** The check's portal, which must not replace the statement's unnamed one. */
const portal = "ringcache";
const durationSql = "pg_catalog.date_part('epoch', pg_catalog.statement_timestamp() - pg_catalog.now())";
/** A proxy such as Pgpool-II can send a statement and its check to different servers. Only the statement's has its portal. */
const durationOnPrimarySql = `CASE WHEN NOT ${isStandbySql} AND EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = '')
  THEN ${durationSql} END`;
const onStandby = { message: "it was sent to a standby, directly or by a load balancer" };

/** Events that belong to the connection, not to the running statement, and so are never hidden from the client. */
const connectionEvent = /^(notification|parameterStatus|error|end)$/;

export class MessageInterceptor {
  /** The driver's class of field descriptions, which it doesn't export. */
  FieldClass: FieldClass = Object;
  readonly #connection: PgConnection;
  readonly #observe: Observer;
  /** Passes an event to the client. */
  readonly deliver: (name: string, message: Message) => boolean;
  #delayed: [string, Message][] | undefined;
  /** Set while a statement sent by this class is running. */
  #consume: Consumer | undefined;
  /** Set during {@link trail}, whose reply precedes that of any later statement. */
  #trailing: Consumer | undefined;
  #trailed: Promise<unknown> | undefined;
  /** The connection's `emit`, unless another query cache or library has replaced it first. */
  readonly #onlyEmit: unknown;
  /** If `pg` can't serialize a parameter, some versions send no Sync, and so get no reply. */
  #hasBindFailed = false;

  constructor(connection: PgConnection, observe: Observer) {
    this.#connection = connection;
    this.#observe = observe;
    this.deliver = connection.emit.bind(connection);
    const isFirst = !Object.hasOwn(connection, "emit");
    connection.emit = (name: string, message: Message): boolean => {
      const isHidden = this.#trailing?.(name, message) === true || this.#consume?.(name, message) === true;
      if (!isHidden) this.#receive(name, message);
      return true;
    };
    this.#onlyEmit = isFirst && connection.emit;
    const { bind } = connection;
    connection.bind = (portal) => {
      this.#hasBindFailed = true;
      bind.call(connection, isSerialized(portal?.values) ? { ...portal, valueMapper: undefined } : portal);
      this.#hasBindFailed = false;
    };
  }

  /** Runs a statement that the client doesn't see, while the server is idle. Resolves with its row, or undefined if it fails. */
  select(sql: string): Promise<readonly string[] | undefined> {
    return new Promise((resolve) => {
      this.#consume = this.#hider((row) => {
        this.#consume = undefined;
        resolve(row);
      });
      this.#connection.query(sql);
    });
  }

  /** Another interceptor would take the reply of {@link trail} for that of its own statement. */
  get mayTrail(): boolean {
    return this.#trailing === undefined && !this.#hasBindFailed && this.#connection.emit === this.#onlyEmit;
  }

  /** Set until the reply of {@link trail} has arrived. */
  get trailed(): Promise<unknown> | undefined {
    return this.#trailing && this.#trailed;
  }

  /**
   * Hides the reply to statements that the caller has just sent, with `isBehind` after the client's current query. The client need not wait
   * for it. Resolves with the last row, or undefined if there is none or they fail.
   */
  trail(isBehind: boolean): Promise<readonly string[] | undefined> {
    const { promise, resolve } = Promise.withResolvers<readonly string[] | undefined>();
    const hider = this.#hider((row) => {
      this.#trailing = undefined;
      resolve(row);
    });
    const awaitClient: Consumer = (name) => {
      if (name === "readyForQuery") this.#trailing = hider;
      return false;
    };
    this.#trailing = isBehind ? awaitClient : hider;
    this.#trailed = promise;
    return promise;
  }

  /**
   * Executes the client's statement, and in its transaction a hidden check that selects `columns`. `onChecked` runs before the client
   * learns that the statement has ended. Without `own`, a trivial SELECT takes its place, and the client sees nothing.
   */
  check(own: CheckedStatement | undefined, columns: string, onChecked: (checked: Checked) => void): void {
    const { text, values, name, recording, isDirect, hasEffects } = own ?? { text: "SELECT 1", values: [] };
    const connection = this.#connection;
    connection.stream.cork?.();
    if (name !== undefined) connection.parse({ name, text });
    // The statement is unnamed, because a prepared statement keeps the time zone in which its literals were parsed.
    connection.parse({ text });
    connection.bind({ values });
    connection.describe({ type: "P" });
    connection.execute({});
    connection.parse({ text: `SELECT ${columns}, ${isDirect ? durationSql : durationOnPrimarySql}` });
    connection.bind({ portal });
    connection.execute({ portal });
    // Pgpool-II would otherwise route the next portal of this name like this one.
    connection.close({ type: "P", name: portal });
    connection.sync();
    connection.stream.uncork?.();
    const end = (checked: Checked): void => {
      this.#consume = undefined;
      onChecked(checked);
    };
    const hider = this.#hider((row) => {
      if (row === undefined) end(unreadable);
      else end(row.at(-1) === null ? onStandby : { row, durationMs: 1_000 * Number(row.at(-1)) });
    });
    const hideCheck: Consumer = (event, message) => {
      if (hasEffects && event === "errorMessage") end(failed);
      else return hider(event, message) && event !== "readyForQuery";
      return false;
    };
    const showStatement: Consumer = (event, message) => {
      if (event === "commandComplete") this.#consume = hideCheck;
      else if (event === "errorMessage" || isDisconnect(event)) end(failed);
      else recording?.add(event, message);
      // The client takes `parseComplete` for the preparation of its named statement.
      return event === "parseComplete" && name === undefined;
    };
    this.#consume = own === undefined ? hider : showStatement;
  }

  /** Hides the reply to internal statements. `onEnd` gets their last row, unless they fail. */
  #hider(onEnd: (row: readonly string[] | undefined) => void): Consumer {
    let row: readonly string[] | undefined;
    let error: Message | undefined;
    return (name, message) => {
      if (name === "rowDescription")
        this.FieldClass = (message.fields![0] as object).constructor as FieldClass;
      else if (name === "dataRow") row = message.fields as string[];
      else if (name === "errorMessage") error = message;
      else if (name === "readyForQuery" || isDisconnect(name)) {
        onEnd(error === undefined ? row : undefined);
        // The client is told why the server has closed the connection.
        if (error !== undefined && isDisconnect(name)) this.#receive("errorMessage", error);
      }
      return !connectionEvent.test(name);
    };
  }

  #receive(name: string, message: Message): void {
    if (this.#delayed !== undefined) {
      this.#delayed.push([name, message]);
      return;
    }
    const wait = this.#observe(name, message);
    if (wait === undefined) this.deliver(name, message);
    else void this.#deliverAfter(wait, name, message);
  }

  async #deliverAfter(wait: Promise<unknown>, name: string, message: Message): Promise<void> {
    const later: [string, Message][] = [];
    this.#delayed = later;
    await wait;
    this.#delayed = undefined;
    this.deliver(name, message);
    for (const event of later) this.#receive(event[0], event[1]);
  }
}

export function isDisconnect(name: string): boolean {
  return name === "error" || name === "end";
}
