/**
 * Keeps the processes of a cluster from using one backed cache for different tables or databases. The first process records its
 * table's source in an entry that is never evicted, and the others compare theirs with it.
 */
import { RingcacheError } from "../../base/errors.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import { unrestorableTagBytes } from "../../engine/keyspace/reserved-tags.ts";
import { putOf } from "../../engine/operations/types/entries.ts";
import { Status } from "../../engine/operations/types/load-completion.ts";
import { copyOfLoaded, loadOf } from "../../engine/operations/types/loads.ts";
import { backedPrefixOf } from "../../storage/databases.ts";
import { Flag } from "../../storage/extension.ts";
import type { Scope } from "../requests/scope.ts";
import type { Table } from "./options.ts";

/** The cluster may lose the record, so a process that is in use repeats the check this often. */
const repeatMs = 5_000;
/** Creating the record takes two attempts, and more only if its writer dies or a clear intervenes. */
const attemptsMax = 32;

export class SourceCheck {
  /** Whether the last check has found another source. */
  isRefused = false;
  readonly #scope: Scope<unknown>;
  readonly #table: Table<unknown>;
  /** No backed cache has the empty name, so its `clear` keeps the record. */
  readonly #key: Buffer;
  /** The source that the record had at the last check. Undefined unless that was this process's. */
  #confirmed: string | undefined;
  #checkedAtMs = 0;
  #checking: Promise<void> | undefined;

  constructor(scope: Scope<unknown>, table: Table<unknown>) {
    this.#scope = scope;
    this.#table = table;
    this.#key = Buffer.concat([backedPrefixOf(""), Buffer.from(scope.namespace)]);
  }

  /** Like `Table.prepare`, but also rejects with OPTION_INVALID for another source. */
  prepare(isWrite: boolean): Promise<unknown> | undefined {
    const reading = this.#table.prepare(isWrite);
    if (this.#confirmed === undefined || this.#confirmed !== this.#table.source)
      return Promise.all([reading, this.#check()]);
    if (this.#scope.host.runtime.monotonicMs() > this.#checkedAtMs + repeatMs) this.#check().catch(ignored);
    return reading;
  }

  #check(): Promise<void> {
    this.#checkedAtMs = this.#scope.host.runtime.monotonicMs();
    this.#checking ??= this.#compare().finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  async #compare(): Promise<void> {
    const table = this.#table;
    await table.prepare(false);
    let recorded = await this.#recorded();
    if (recorded === this.#confirmed && recorded !== table.source) {
      // This process's pool now leads to another server, as after a major upgrade. The record follows it.
      await this.#scope.executeUnchecked(ofKey(Code.forgetSaved, this.#key), ignored);
      recorded = await this.#recorded();
    } else if (recorded !== table.source) {
      // Another process may have noticed such a move first.
      [this.#confirmed, this.isRefused] = [undefined, true];
      await table.refresh().catch(ignored);
    }
    this.isRefused = recorded !== table.source;
    this.#confirmed = this.isRefused ? undefined : recorded;
    if (!this.isRefused) return;
    const message = `"${this.#scope.namespace}" is the backed cache of ${recorded}, but this process uses ${table.source}: give each database its own cluster, and each table its own name`;
    throw new RingcacheError("OPTION_INVALID", message);
  }

  /** Records this process's source, unless there is a record. A load is the only write of a saved entry. */
  async #recorded(): Promise<string> {
    const scope = this.#scope;
    const { handle, runtime } = scope.host;
    for (let attempts = 0; attempts < attemptsMax; attempts++) {
      const call = Math.floor(runtime.random() * 2 ** 40);
      const waitMs = handle.requestDeadlineMs / 4;
      const load = loadOf(this.#key, { call, lifeMs: 1_000, waitMs, eager: 0, waitsForLoad: true });
      const { status, found, token } = await scope.executeUnchecked(load, copyOfLoaded);
      if (status === Status.hit) return found!.value.toString();
      if (status !== Status.granted) continue;
      const put = { flags: Flag.pinned, token, tags: [unrestorableTagBytes] };
      await scope.executeUnchecked(putOf(this.#key, Buffer.from(this.#table.source), put), ignored);
    }
    throw new RingcacheError(
      "DEADLINE_EXCEEDED",
      `the database of "${scope.namespace}" could not be recorded`,
    );
  }
}

function ignored(): void {}
