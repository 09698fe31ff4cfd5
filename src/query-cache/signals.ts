/** The keys in the cluster through which a process tells all others to catch up before their next hit. */

import { inNeutralContext } from "../base/neutral-context.ts";
import { NextRun } from "../base/next-run.ts";
import type { QueryBackend } from "../library/query-backend.ts";
import type { SignalKey } from "../library/requests/signal-key.ts";
import type { ChangeLog, LogReading } from "./change-log.ts";
import { shortHash } from "./column-values.ts";

/**
 * Each has its own key, because the next write would otherwise hide a signal that asks for more.
 *
 * - `rows`: a commit has changed rows.
 * - `catalog`: a commit may have changed the catalog.
 * - `sync`: like `catalog`, but the results of `getOrSet` are already invalidated.
 * - `clear`: never sent. Whatever clears the namespace `queries` removes it.
 */
export type Signal = "rows" | "catalog" | "sync" | "clear";

export class Signals {
  /** The name of the database, once it is known. */
  database: string | undefined;
  readonly #backend: QueryBackend<unknown>;
  readonly #log: ChangeLog;
  readonly #schema: string;
  readonly #sends = new Map<Signal, NextRun<string>>();
  #keys: Readonly<Record<Signal, SignalKey>> | undefined;
  #naming: Promise<string> | undefined;
  #announcedFingerprint: string | undefined;

  constructor(backend: QueryBackend<unknown>, log: ChangeLog, schema: string) {
    this.#backend = backend;
    this.#log = log;
    this.#schema = schema;
  }

  /** Whether reading an unchanged signal needs no request. */
  get areNear(): boolean {
    return this.#keys?.rows.isNear === true;
  }

  peek(signal: Signal, nowMs: number): string | undefined {
    return this.#keys?.[signal].peek(nowMs);
  }

  /** A key that is missing gets a new value, so it counts as changed. */
  read(signal: Signal): Promise<string> {
    // A statement may be handled in the context of the request that opened its connection.
    return inNeutralContext(
      async () => (await (await this.#keyOf(signal)).read()) ?? (await this.send(signal)),
    );
  }

  /** Resolves with the new value once no process can read an earlier one. */
  send(signal: Signal): Promise<string> {
    if (!this.#sends.has(signal))
      this.#sends.set(signal, new NextRun(async () => (await this.#keyOf(signal)).change()));
    return this.#sends.get(signal)!.request();
  }

  /**
   * Sends `catalog` if the reading's catalog is new to this process, which must wait for that before it caches. A writer may know
   * nothing of its triggers, and a reader nothing of their removal. `reading` is undefined without a log.
   */
  async announce(reading: LogReading | undefined): Promise<void> {
    const { database = this.database!, fingerprint = "no log" } = reading ?? {};
    if (database !== this.database) this.#follow(database);
    if (fingerprint !== this.#announcedFingerprint) await this.send("catalog");
    this.#announcedFingerprint = fingerprint;
  }

  async #keyOf(signal: Signal): Promise<SignalKey> {
    if (this.#keys === undefined) {
      this.#naming ??= this.#log.databaseName().finally(() => (this.#naming = undefined));
      this.#follow(await this.#naming);
    }
    return this.#keys![signal];
  }

  /** The names don't depend on the server, so a signal also reaches a process that hasn't noticed a failover. */
  #follow(database: string): void {
    const hashTag = `{${shortHash(`${this.#schema}.${database}`)}}`;
    const keyOf = (signal: Signal): SignalKey =>
      this.#backend.signalKeyOf(hashTag + signal, signal === "clear");
    this.database = database;
    this.#keys = {
      rows: keyOf("rows"),
      catalog: keyOf("catalog"),
      sync: keyOf("sync"),
      clear: keyOf("clear"),
    };
  }
}

/** Calls a handler whenever it reads a value of its signal that differs from the previous one. */
export class SignalWatcher {
  readonly #signals: Signals;
  readonly #watched: { readonly signal: Signal; readonly onChange: () => void; value?: string }[];
  readonly #started: Promise<void> | undefined;

  /** No signal is read before `started` has resolved, because a read would start the node. */
  constructor(signals: Signals, handlers: Partial<Record<Signal, () => void>>, started?: Promise<void>) {
    this.#started = started;
    this.#signals = signals;
    this.#watched = Object.entries(handlers).map(([signal, onChange]) => ({
      signal: signal as Signal,
      onChange,
    }));
  }

  /** Whether the near cache proves that no signal has been sent since {@link observe} read them. */
  isUnchanged(nowMs: number): boolean {
    for (const { signal, value } of this.#watched)
      if (value === undefined || this.#signals.peek(signal, nowMs) !== value) return false;
    return true;
  }

  /** Resolves once the handlers have been called for every signal that was sent before this call. */
  async observe(): Promise<void> {
    if (this.#started !== undefined) await this.#started;
    await Promise.all(
      this.#watched.map(async (watched) => {
        const value = await this.#signals.read(watched.signal);
        if (value !== watched.value) watched.onChange();
        watched.value = value;
      }),
    );
  }
}
