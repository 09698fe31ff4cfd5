/** Intercepts the server's messages to a `pg` client, to delay them, hide internal queries and replay cached results. */
import type { Parameter } from "../analysis/operands.ts";
import type { PgConnection } from "./driver.ts";
import { isSerialized } from "./parameters.ts";
import type { FieldClass, Message, Recording } from "./recorded-result.ts";

/** Sees each event before the client does. If it returns a promise, this event and all later ones wait for that. */
export type Observer = (name: string, message: Message) => Promise<unknown> | undefined;

/** Returns true to hide an event from the client. */
type Consumer = (name: string, message: Message) => boolean;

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
      this.#consume = this.#hider("readyForQuery", (row) => {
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

  /**
   * Hides the reply to statements that the caller has just sent, with `isBehind` after the client's current query. The client need not wait
   * for it. Resolves with the last row, or undefined if there is none or they fail.
   */
  trail(isBehind: boolean): Promise<readonly string[] | undefined> {
    return new Promise((resolve) => {
      const hider = this.#hider("readyForQuery", (row) => {
        this.#trailing = undefined;
        resolve(row);
      });
      const awaitClient: Consumer = (name) => {
        if (name === "readyForQuery") this.#trailing = hider;
        return false;
      };
      this.#trailing = isBehind ? awaitClient : hider;
    });
  }

  /**
   * Executes the client's statement and records its result. `checkSql` runs first in the same transaction, and so on the same
   * backend even behind a pooler. Resolves with the check's row, with undefined after an error, and with `unsent` if the
   * check has failed, which the client isn't told.
   */
  record(
    checkSql: string,
    text: string,
    values: readonly Parameter[],
    recording: Recording,
  ): Promise<readonly unknown[] | "unsent" | undefined> {
    const connection = this.#connection;
    connection.stream.cork?.();
    connection.parse({ text: checkSql });
    connection.bind({});
    connection.execute({});
    // The statement is unnamed, because a prepared statement keeps the time zone in which its literals were parsed.
    connection.parse({ text });
    connection.bind({ values });
    connection.describe({ type: "P" });
    connection.execute({});
    connection.sync();
    connection.stream.uncork?.();
    return new Promise((resolve) => {
      let checked: readonly unknown[] = [];
      const onChecked = (name: string, message: Message): boolean => {
        if (name === "readyForQuery" || name === "errorMessage" || isDisconnect(name)) {
          this.#consume = undefined;
          resolve(name === "readyForQuery" ? checked : undefined);
        } else recording.add(name, message);
        // Hides `parseComplete`, which the client would mistake for the preparation of its named statement.
        return name === "parseComplete";
      };
      this.#consume = this.#hider("commandComplete", (row, end) => {
        this.#consume = undefined;
        if (end !== "commandComplete") return resolve(end === "readyForQuery" ? "unsent" : undefined);
        checked = row!;
        this.#consume = onChecked;
      });
    });
  }

  /** Hides the reply to an internal statement up to the event `last`, or to its end if it fails. */
  #hider(last: string, onEnd: (row: readonly string[] | undefined, event: string) => void): Consumer {
    let row: readonly string[] | undefined;
    let error: Message | undefined;
    return (name, message) => {
      if (name === "rowDescription")
        this.FieldClass = (message.fields![0] as object).constructor as FieldClass;
      else if (name === "dataRow") row = message.fields as string[];
      else if (name === "errorMessage") error = message;
      else if (name === last || name === "readyForQuery" || isDisconnect(name)) {
        onEnd(error === undefined ? row : undefined, name);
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
