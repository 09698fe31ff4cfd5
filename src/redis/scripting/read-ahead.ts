/**
 * Saves a script under locks a round trip per key. Once it has read two of its declared keys with the same command, that
 * command is executed for the keys that follow. The locks keep a result valid until the script itself writes the key.
 */
import { Code, type Operation, operation } from "../../engine/keyspace/operation.ts";
import { mayChange } from "../../engine/operations/execute.ts";
import { detached, isOverLimit, type Result, resultSizeBytes } from "../../engine/results/result.ts";
import type { Call } from "../execution/call.ts";
import type { CommandDefinitions } from "../execution/command-definition.ts";
import { executeAtomicBatch } from "../execution/multi-key.ts";
import type { Plan } from "../execution/plan.ts";
import { type Planner, planOf } from "../execution/reply-plan.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";

/** With fewer declared keys, reading ahead can't save a round trip. */
export const readAheadKeysMin = 4;
/** The keys of one round: about a millisecond of planning. */
const widthMax = 1_024;
const heldBytesMax = 4 * 1024 * 1024;
/** Limits on the series that are followed, and on the arguments of each. */
const seriesMax = 16;
const argumentBytesMax = 1_024;

export interface Prefetched {
  readonly plan: Plan;
  readonly result: Result;
}

/** Reads that differ only in their key. Keys are identified by their index among the declared ones. */
export interface Series {
  readonly planner: Planner;
  readonly args: readonly Buffer[];
  /** The position of the key in `args`. */
  readonly keyAt: number;
  readonly results: Map<number, Prefetched>;
  /** The key of the latest read, and its distance from the one before. */
  index: number;
  stride: number;
  width: number;
}

interface Read {
  readonly index: number;
  readonly plan: Plan;
  readonly operation: Operation;
}

export class ReadAhead {
  readonly #call: Call;
  readonly #definitions: CommandDefinitions;
  readonly #keys: readonly Buffer[];
  readonly #indexes: ReadonlyMap<string, number>;
  /** By their arguments other than the key, oldest first. */
  readonly #series = new Map<string, Series>();
  /** How many more reads may be wasted. This keeps the extra work in proportion to the number of declared keys. */
  #credit: number;
  #heldBytes = 0;

  /** `keys` are the declared ones, with their database's prefix. */
  constructor(call: Call, definitions: CommandDefinitions, keys: readonly Buffer[]) {
    const distinct = new Map(keys.map((key) => [key.toString("latin1"), key]));
    this.#call = call;
    this.#definitions = definitions;
    this.#keys = [...distinct.values()];
    this.#indexes = new Map(Array.from(distinct.keys(), (name, index) => [name, index]));
    this.#credit = 2 * distinct.size;
  }

  /** Must be called for each of the script's commands, in their order. Drops the results that the command may outdate. */
  invalidate(spec: CommandSpec, args: readonly Buffer[]): void {
    // PFCOUNT stores its result in the value.
    if (this.#series.size === 0 || (spec.flags.has("readonly") && spec.name !== "pfcount")) return;
    // The destination of MOVE is not among its keys.
    if (spec.coversKeyspace || spec.name === "move") this.clear();
    for (const i of keyPositions(spec, args) ?? []) {
      const index = this.#indexes.get(args[i]!.toString("latin1"));
      if (index !== undefined) for (const series of this.#series.values()) this.#remove(series, index);
    }
  }

  /** Records a command that the script waits for. Undefined unless it reads exactly one key, and that is declared. */
  seriesOf(spec: CommandSpec, args: readonly Buffer[]): Series | undefined {
    const planner = this.#definitions[spec.name]!.plan;
    const [keyAt, other] = keyPositions(spec, args) ?? [];
    if (!spec.flags.has("readonly") || planner === undefined || keyAt === undefined || other !== undefined)
      return undefined;
    const index = this.#indexes.get(args[keyAt]!.toString("latin1"));
    const name = nameOf(spec, args, keyAt);
    if (index === undefined || name === undefined) return undefined;
    let series = this.#series.get(name);
    if (series === undefined) {
      if (this.#series.size === seriesMax) this.#forget(this.#series.keys().next().value!);
      series = { planner, args, keyAt, results: new Map(), index, stride: 0, width: widthMax };
      this.#series.set(name, series);
    }
    series.stride = index - series.index;
    series.index = index;
    return series;
  }

  /** The result of the series' latest read, if it was read ahead. Each is used once, because a read may be random. */
  take(series: Series): Prefetched | undefined {
    const found = this.#remove(series, series.index);
    if (found !== undefined) this.#credit++;
    return found;
  }

  /** Reads the keys that should follow. No command of the script may be pending. A failure aborts the transaction. */
  fetch(series: Series, done: () => void): void {
    const call = this.#call;
    const reads = this.#predict(series);
    const shareBytes = (heldBytesMax - this.#heldBytes) / reads.length;
    const groups = Map.groupBy(reads, (read) =>
      call.context.ring!.partitionFor(read.operation.keys[0]!.buffer),
    );
    let [left, executed] = [groups.size, 0];
    this.#credit -= reads.length;
    if (left === 0) done();
    for (const group of groups.values()) {
      const limit = operation(Code.limit, [], { sizeBytes: shareBytes * group.length });
      const operations = [limit, ...group.map((read) => read.operation)];
      call.work(() =>
        executeAtomicBatch(call, operations, (_error, [, ...results]) => {
          for (const [i, result] of results.entries()) this.#add(series, group[i]!, result);
          executed += results.length;
          if (--left > 0) return;
          // With large values, fewer keys share the memory.
          series.width = executed < reads.length / 2 ? executed : Math.min(2 * series.width, widthMax);
          done();
        }),
      );
    }
  }

  clear(): void {
    for (const name of this.#series.keys()) this.#forget(name);
  }

  #predict({ planner, args, keyAt, results, index: last, stride, width }: Series): Read[] {
    const reads: Read[] = [];
    const count = stride === 0 ? 0 : Math.min(width, this.#credit);
    for (let index = last + stride; reads.length < count; index += stride) {
      const key = this.#keys[index];
      if (key === undefined || results.has(index)) break;
      const plan = planOf(this.#call, planner, args.with(keyAt, key));
      if (typeof plan !== "object" || !isPlainRead(plan)) break;
      reads.push({ index, plan, operation: plan.operations.at(0)! });
    }
    return reads;
  }

  #add({ results }: Series, { index, plan }: Read, result: Result): void {
    // If the script does read that key, its command may escalate.
    if (isOverLimit(result)) return;
    results.set(index, { plan, result: detached(result) });
    this.#hold(resultSizeBytes(result));
  }

  #remove({ results }: Series, index: number): Prefetched | undefined {
    const found = results.get(index);
    if (results.delete(index)) this.#hold(-resultSizeBytes(found!.result));
    return found;
  }

  #forget(name: string): void {
    const series = this.#series.get(name)!;
    for (const index of series.results.keys()) this.#remove(series, index);
    this.#series.delete(name);
  }

  #hold(sizeBytes: number): void {
    this.#heldBytes += sizeBytes;
    this.#call.hold(sizeBytes);
  }
}

/** Identifies the series of a read. Undefined if its arguments are too long. */
function nameOf(spec: CommandSpec, args: readonly Buffer[], keyAt: number): string | undefined {
  let name = spec.name;
  for (let i = 1; i < args.length; i++) {
    if (i === keyAt) continue;
    if (name.length + args[i]!.length > argumentBytesMax) return undefined;
    name += ` ${args[i]!.length} ${args[i]!.toString("latin1")}`;
  }
  return name;
}

function isPlainRead({ operations, reply, after }: Plan): boolean {
  return (
    operations.length === 1 && !mayChange(operations.at(0)!) && reply !== "values" && after === undefined
  );
}
