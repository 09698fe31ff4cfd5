/** Four application processes with a `sharedCache`. They coordinate through a folder, so entries outlive the database. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { Random } from "../../simulation/random.ts";
import { type PostgresServer, startPgBouncer } from "../../support/servers/postgres.ts";
import { SharedProcess } from "../../support/shared-process.ts";
import type { Interval, Read } from "./judge.ts";

export const applications = ["plain", "busy", "also busy", "behind PgBouncer"] as const;
type Application = (typeof applications)[number];

export class Fleet {
  readonly syncs: Interval[] = [];
  readonly #folder = mkdtempSync(join(tmpdir(), "query-history-"));
  readonly #processes = new Map<Application, SharedProcess>();
  readonly #urls: { readonly direct: string; readonly pooled: string };
  readonly #random: Random;
  readonly #adapter: string;
  #isAttached = false;

  /** Installs the triggers. The processes are paused. `adapter` is the module that exports `queryCache`. */
  static async start(server: PostgresServer, random: Random, adapter: string): Promise<Fleet> {
    const bouncer = await startPgBouncer(server, "transaction");
    onTestFinished(() => bouncer.stop());
    const fleet = new Fleet({ direct: server.url, pooled: bouncer.url }, random, adapter);
    onTestFinished(() => fleet.#stop());
    await Promise.all(applications.map((name) => fleet.#launch(name)));
    await fleet.#processes.get("plain")!.run("await reader.queries.install()");
    return fleet;
  }

  private constructor(urls: { direct: string; pooled: string }, random: Random, adapter: string) {
    this.#urls = urls;
    this.#random = random;
    this.#adapter = adapter;
  }

  /** Calls a method of the `Reader` in every running process. */
  async each(method: "attach" | "resume" | "pause" | "readAll" | "cacheAll" | "sync"): Promise<void> {
    await Promise.all([...this.#processes.values()].map((one) => one.run(`await reader.${method}()`)));
  }

  /** Makes all processes use `attach` instead of `getOrSet`, including later ones. */
  async attach(): Promise<void> {
    this.#isAttached = true;
    await this.each("attach");
  }

  /** Commits in one process, with or without an explicit transaction. */
  async write(sql: string): Promise<void> {
    const script = this.#random.chance(0.5) ? [sql] : ["BEGIN", sql, "COMMIT"];
    await this.#random
      .pick([...this.#processes.values()])
      .run(`await reader.write(${JSON.stringify(script)})`);
  }

  /** Calls `sync()` in one process. */
  async sync(): Promise<void> {
    this.syncs.push(
      await this.#random.pick([...this.#processes.values()]).run<Interval>("return reader.sync()"),
    );
  }

  /** Kills a process that has just started to catch up, and returns a function that replaces it. */
  async killOne(): Promise<() => Promise<void>> {
    const [name, victim] = this.#random.pick([...this.#processes]);
    await victim.run("void reader.sync()");
    await victim.kill();
    this.#processes.delete(name);
    return async () => void (await (await this.#launch(name)).run("reader.resume()"));
  }

  /** The processes must be paused. */
  reads(): Read[] {
    return applications.flatMap((application) => {
      const lines = readFileSync(join(this.#folder, application), "utf8").match(/\{[^{]*\}/g) ?? [];
      return lines.map((line) => ({ application, ...JSON.parse(line) }));
    });
  }

  async #launch(name: Application): Promise<SharedProcess> {
    const settings = {
      url: name === "behind PgBouncer" ? this.#urls.pooled : this.#urls.direct,
      file: join(this.#folder, name),
      isBusy: name.endsWith("busy"),
      draws: Array.from({ length: 997 }, () => this.#random.next()),
    };
    const launched = new SharedProcess({ coordination: join(this.#folder, "coordination") });
    this.#processes.set(name, launched);
    await launched.run(`
      const { queryCache } = await import("${this.#adapter}");
      const { Reader } = await import("${new URL("reader.mjs", import.meta.url)}");
      globalThis.reader = new Reader((options) => queryCache(cache, options), ${JSON.stringify(settings)});`);
    if (this.#isAttached) await launched.run("await reader.attach()");
    return launched.ready();
  }

  async #stop(): Promise<void> {
    await Promise.all([...this.#processes.values()].map((one) => one.kill()));
    rmSync(this.#folder, { recursive: true });
  }
}
