/**
 * Decides when ringcache may be connected to the application's database, and with which credentials. PostgreSQL refuses to drop,
 * rename or copy a database while anyone else is connected to it.
 */
import type { CredentialSource, Credentials } from "../coordination/postgres/credentials.ts";
import type { PostgresTarget } from "../coordination/postgres/url.ts";
import { hasLoggedIn, type PgClient } from "../query-cache/attach/driver.ts";
import { ClientCredentials, isOfServer } from "./client-credentials.ts";
import type { SeenClients } from "./seen-clients.ts";

/** Scripts connect to these in order to manage the others. */
const maintenanceDatabases = ["postgres", "template1"];
const statementLengthMax = 1_000;
const name = String.raw`("[^"]+"|'[^']+'|[^\s;(]+)`;
/** Finds the database that a statement needs for itself. */
const exclusiveUse = new RegExp(
  [
    String.raw`\bDROP\s+DATABASE\s+(?:IF\s+EXISTS\s+)?${name}`,
    String.raw`\bALTER\s+DATABASE\s+${name}\s+(?:RENAME|SET\s+TABLESPACE)\b`,
    String.raw`\bCREATE\s+DATABASE\s.*\sTEMPLATE[\s=]+${name}`,
  ].join("|"),
  "is",
);

interface AccessOptions {
  readonly target: PostgresTarget;
  readonly usesClientCredentials: boolean;
  readonly seen: SeenClients;
  /** Whether connections are needed even while the application has none. */
  isNeeded(): boolean;
}

export class DatabaseAccess implements CredentialSource {
  readonly #isNeeded: () => boolean;
  readonly #target: PostgresTarget;
  readonly #seen: SeenClients;
  /** Undefined if the URL is used as written. */
  readonly #credentials: ClientCredentials | undefined;
  /** Has the result of {@link recordUse}. */
  readonly #loggedIn = new WeakMap<PgClient, boolean>();
  readonly #open = new Set<PgClient>();
  /** The clients whose statement needs the database for itself. */
  readonly #exclusive = new Set<PgClient>();
  readonly #waiting: (() => void)[] = [];
  #revocation = new AbortController();
  #wasAllowed = false;

  constructor({ target, usesClientCredentials, seen, isNeeded }: AccessOptions) {
    this.#isNeeded = isNeeded;
    this.#target = target;
    this.#seen = seen;
    this.#credentials = usesClientCredentials ? new ClientCredentials(target) : undefined;
    seen.listen((settings) => this.#credentials?.add(settings, false) && this.#revoke());
  }

  get revoked(): AbortSignal {
    return this.#revocation.signal;
  }

  async next(): Promise<Credentials> {
    while (!this.#update()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return (await this.#credentials?.current()) ?? {};
  }

  /** Returns whether the client may lead to the database, which behind a pooler can have any name. */
  recordUse(client: PgClient): boolean {
    const known = this.#loggedIn.get(client);
    if (known !== undefined) return known;
    const settings = this.#seen.settingsOf(client);
    const mayLeadThere =
      settings.database === this.#target.database ||
      !(isOfServer(settings, this.#target) || maintenanceDatabases.includes(settings.database));
    if (!hasLoggedIn(client)) return mayLeadThere;
    this.#loggedIn.set(client, mayLeadThere);
    if (this.#credentials?.add(settings, true)) this.#revoke();
    this.#open.add(client);
    client.connection.once("end", () => this.recordEnd(client));
    this.#update();
    return mayLeadThere;
  }

  recordEnd(client: PgClient): void {
    this.#open.delete(client);
    this.#update();
  }

  /** Closes ringcache's connections for the duration of a statement that they would make fail. */
  recordStatement(client: PgClient, text: unknown): void {
    if (typeof text !== "string" || text.length > statementLengthMax || !/database/i.test(text)) return;
    const named = exclusiveUse.exec(text)?.slice(1).join("");
    if (named?.replace(/["']/g, "").toLowerCase() !== this.#target.database.toLowerCase()) return;
    const events = ["commandComplete", "errorMessage", "end"];
    const onEvent = (message?: { text?: string }): void => {
      // The tag may be that of an earlier statement.
      if (message?.text?.endsWith("DATABASE") === false) return;
      for (const event of events) client.connection.off(event, onEvent);
      this.#exclusive.delete(client);
      this.#update();
    };
    for (const event of events) client.connection.on(event, onEvent);
    this.#exclusive.add(client);
    this.#update();
  }

  /** Returns whether connections are allowed. */
  #update(): boolean {
    const isAllowed = this.#exclusive.size === 0 && (this.#open.size > 0 || this.#isNeeded());
    if (isAllowed) for (const resolve of this.#waiting.splice(0)) resolve();
    else if (this.#wasAllowed) this.#revoke();
    this.#wasAllowed = isAllowed;
    return isAllowed;
  }

  #revoke(): void {
    const revocation = this.#revocation;
    this.#revocation = new AbortController();
    revocation.abort();
  }
}
