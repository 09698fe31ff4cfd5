/** The writes of a backed cache: it sends them, waits for room, and decides when they may be acknowledged. */
import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { settledWithin, sleep } from "../../base/runtime.ts";
import { unsavedShare } from "../../config/config.ts";
import { Code, operation } from "../../engine/keyspace/operation.ts";
import { PutNotice, type UnsavedPutResult, unsavedPutResultOf } from "../../engine/operations/backed.ts";
import type { Put } from "../../engine/operations/types/entries.ts";
import type { Encoded } from "../encoding/codec.ts";
import type { CallOptions } from "../options/calls.ts";
import type { ReportingPut } from "../requests/scope.ts";
import type { BackedScope } from "./backed-scope.ts";
import { Saver } from "./saver.ts";
import { saveWrite } from "./saving.ts";

/** The least and the longest wait for room between two attempts. */
const retryMsMin = backoff({ firstMs: 50, maxMs: 400 });
const retryMsMax = 500;

/** The unfinished `set` and `delete` calls of a key, since the last one that replaces the whole value. */
export interface Sequence {
  /** A call that changes only some columns waits for this one. */
  last?: Promise<unknown>;
  /** A later call that replaces the value. It stands in for those that would have to be repeated, and would then undo it. */
  successor?: Promise<unknown>;
}

export class Writer<V> {
  readonly saver: Saver<V>;
  readonly #scope: BackedScope<V>;
  readonly #sequences = new Map<string, Sequence>();

  constructor(scope: BackedScope<V>) {
    this.#scope = scope;
    this.saver = Saver.of(scope);
  }

  /** Settles when the key's `set` and `delete` calls have. Undefined if there are none. */
  pending(name: string): Promise<unknown> | undefined {
    return this.#sequences.get(name)?.last?.catch(() => {});
  }

  /** Stores the whole value, or a delete. */
  replace(name: string, encoded: Encoded, call: CallOptions | undefined): Promise<void> {
    return this.inSequence(
      name,
      true,
      async (own) => (await this.store(name, encoded, {}, call, own)).stored,
    );
  }

  /** Runs a `set` or `delete`, so that it takes effect before later ones even if it isn't awaited. `write` returns false if it has yielded. */
  async inSequence(
    name: string,
    replaces: boolean,
    write: (own: Sequence) => Promise<boolean>,
  ): Promise<void> {
    const earlier = this.#sequences.get(name);
    const own: Sequence = earlier === undefined || replaces ? {} : earlier;
    const start = (): Promise<unknown> => write(own).then((isStored) => isStored || own.successor);
    const written = own.last?.then(start, start) ?? start();
    if (earlier !== undefined && replaces) earlier.successor = written;
    own.last = written;
    this.#sequences.set(name, own);
    try {
      await written;
    } finally {
      if (this.#sequences.get(name)?.last === written) this.#sequences.delete(name);
    }
  }

  store(
    name: string,
    encoded: Encoded,
    put: Put,
    call: CallOptions | undefined,
    sequence?: Sequence,
  ): Promise<UnsavedPutResult> {
    const scope = this.#scope;
    const key = scope.key(name);
    const attempt = (): Promise<UnsavedPutResult> => {
      const expiry = scope.host.unsaved.latestWriteUs;
      const options = { if: put.if, turn: put.turn ?? 0, isUnsaved: true, expiry } as ReportingPut;
      return scope.store(key, encoded, options, unsavedPutResultOf, call);
    };
    return this.#write(name, key, attempt, () => encoded, call, sequence);
  }

  /** Increments in one round trip. Undefined if the owner can't: see `addUnsaved`. */
  async add(name: string, delta: number, call: CallOptions | undefined): Promise<number | undefined> {
    const scope = this.#scope;
    const key = scope.key(name);
    const sumMax = scope.rules.table?.sumMax;
    const attempt = (): Promise<UnsavedPutResult> =>
      scope.execute(operation(Code.addUnsaved, [key], { delta, sumMax }), unsavedPutResultOf, call);
    return (await this.#write(name, key, attempt, ({ sum }) => scope.codec.encode(sum as V), call)).sum;
  }

  /** Resolves once the write may be acknowledged. `encodedOf` returns what it has stored. */
  async #write(
    name: string,
    key: Buffer,
    attempt: () => Promise<UnsavedPutResult>,
    encodedOf: (result: UnsavedPutResult) => Encoded,
    call: CallOptions | undefined,
    sequence?: Sequence,
  ): Promise<UnsavedPutResult> {
    const scope = this.#scope;
    const { unsaved, runtime } = scope.host;
    const { writes } = unsaved;
    writes.count++;
    try {
      let result = await attempt();
      for (let retries = 0, untilMs = 0; result.notice === PutNotice.full; retries++) {
        untilMs ||= runtime.monotonicMs() + scope.timeoutMsOf(call);
        await scope.within(this.#makeRoom(untilMs, retries), call?.signal && { signal: call.signal });
        if (sequence?.successor !== undefined) break;
        result = await attempt();
      }
      if (!result.stored) return result;
      const { notice, tokenEpoch, lsn, times } = result;
      unsaved.latestWriteUs = Math.max(unsaved.latestWriteUs, times?.writtenUs ?? 0);
      if (notice === PutNotice.saveNow || unsaved.isStopping) {
        const { bytes: value, flags, plainBytes } = encodedOf(result);
        const saving = saveWrite(scope, name, {
          value,
          flags,
          plainBytes,
          version: { tokenEpoch, lsn },
          times,
        });
        saving.catch(() => this.saver.written(key));
        await scope.within(saving, { ...call, timeout: scope.timeoutMsOf(call) / 1_000 }, "unknown");
      } else this.saver.written(key);
      if (notice === PutNotice.filling) void this.saver.hurry();
      return result;
    } finally {
      writes.ended();
    }
  }

  /** All backed caches fill the same share. Throws MEMORY_FULL from `untilMs` on. */
  async #makeRoom(untilMs: number, retries: number): Promise<void> {
    const { host, namespace } = this.#scope;
    const { runtime } = host;
    const leftMs = untilMs - runtime.monotonicMs();
    if (leftMs <= 0) {
      const message = `can't write to "${namespace}": unsaved entries have reached their limit of ${100 * unsavedShare}% of max memory on a node, because saves are failing or too slow`;
      throw new RingcacheError("MEMORY_FULL", message);
    }
    const savers = [...host.unsaved.savers.values()].filter((one) => one === this.saver || one.hasUnsaved);
    const saved = Promise.all([
      sleep(runtime, retryMsMin(retries)),
      ...savers.map((saver) => saver.hurry(true)),
    ]);
    await settledWithin(runtime, saved, Math.min(leftMs, retryMsMax));
  }
}
