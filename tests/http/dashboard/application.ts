/** Application processes that embed the library, and `ringcache dashboard` beside them. */
import { fileURLToPath } from "node:url";
import type { Pool } from "pg";
import type { QueryCache } from "../../../src/adapters/postgres.ts";
import type { Cache } from "../../../src/index.ts";
import { Program } from "../../support/processes/node-process.ts";

const script = fileURLToPath(new URL("application-child.mjs", import.meta.url));
const waitMs = 60_000;

/** Exists if the application has the option `queryOptions`. */
export interface Database {
  readonly queries: QueryCache;
  readonly pool: Pool;
}

export class Application extends Program {
  #runs = 0;

  constructor(options: Readonly<Record<string, unknown>>) {
    super([JSON.stringify(options)], script);
  }

  /** Runs `work` in the application. It is sent as source text, so it can't use variables from outside. */
  async run(work: (cache: Cache<unknown>, database: Database) => unknown = () => {}): Promise<this> {
    const id = ++this.#runs;
    this.send(JSON.stringify([id, String(work)]));
    await this.until(
      () => this.stdout.includes(`done ${id}.`) || undefined,
      "the application is done",
      waitMs,
    );
    return this;
  }
}

export class Dashboard extends Program {
  constructor(store: string, args: readonly string[] = []) {
    super(["dashboard", "--coordination", store, "--http", "127.0.0.1:0", ...args]);
  }

  /** Resolves with the dashboard's URL once the process has printed it. */
  url(): Promise<string> {
    return this.until(
      () => /^The dashboard .*: (http\S+)\n/m.exec(this.stdout)?.[1],
      "it prints its URL",
      waitMs,
    );
  }
}

/** Requests a path with the token in the dashboard's link. */
export function fetchWithToken(link: string | URL, path: string): Promise<Response> {
  const user = new URL(link).hash.replace("#token=", "default:");
  return fetch(new URL(path, link), { headers: { authorization: `Basic ${btoa(user)}` } });
}
