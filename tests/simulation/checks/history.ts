/** Records the clients' requests and results for the linearizability checker. */

import type { Keys, Values } from "../clients/keys.ts";
import type { Reply } from "../clients/redis-client.ts";
import { type ClientRequest, valueAfter, withResult } from "../clients/request-generator.ts";
import type { Operation, Step } from "./linearizability.ts";
import type { Value } from "./register.ts";

/** Requests pipelined on one connection. Those on the same key must execute in order. */
export class Pipeline {
  /** By key: the last write, and what has been read since. */
  readonly #last = new Map<string, { write: Operation | undefined; reads: Operation[] }>();

  /** The operations that must have executed before a request with these steps. */
  before(steps: readonly Step[]): Operation[] {
    return steps.flatMap((step) => {
      const last = this.#last.get(step.on);
      if (last === undefined) return [];
      const write = last.write === undefined ? [] : [last.write];
      return isRead(step) ? write : [...write, ...last.reads];
    });
  }

  add(operation: Operation, steps: readonly Step[]): void {
    for (const step of steps) {
      const last = this.#last.get(step.on) ?? { write: undefined, reads: [] };
      this.#last.set(step.on, last);
      if (isRead(step)) last.reads.push(operation);
      else Object.assign(last, { write: operation, reads: [] });
    }
  }
}

function isRead({ kind }: Step): boolean {
  return kind === "get" || kind === "has" || kind === "still";
}

/** A request with its client and invocation time. */
export interface Invocation {
  readonly client: string;
  readonly ask: ClientRequest;
  readonly invokedAt: number;
  readonly pipeline: Pipeline | undefined;
}

export class History {
  readonly operations: Operation[] = [];
  readonly #keys: Keys;
  readonly #values: Values;
  /** Per key the value of the last write that was acknowledged or read that was answered: a good guess for a cas. */
  readonly #lastSeen = new Map<string, Value>();

  constructor(keys: Keys, values: Values) {
    this.#keys = keys;
    this.#values = values;
  }

  lastSeen(key: string): Value {
    return this.#lastSeen.get(key);
  }

  /** `replies`: one for each step. */
  answered(asked: Invocation, replies: readonly Reply[], completedAt: number): void {
    this.completed(
      asked,
      asked.ask.steps.map((step, i) => withResult(step, replies[i]!, this.#values)),
      completedAt,
    );
  }

  /** Records a successful request. `steps` include their results. */
  completed(
    { client, ask, invokedAt, pipeline }: Invocation,
    steps: readonly Step[],
    completedAt: number,
  ): void {
    for (const step of steps) {
      const after = valueAfter(step);
      if (after !== undefined) this.#lastSeen.set(step.on, after.value);
    }
    for (const [key, together] of this.#parts(ask, steps)) {
      const after = pipeline?.before(together) ?? none;
      const operation: Operation = {
        client,
        key,
        invokedAt,
        completedAt,
        after,
        kind: "batch",
        steps: together,
      };
      pipeline?.add(operation, together);
      this.operations.push(operation);
    }
  }

  /** Whether the whole request is atomic. */
  isAtomic(ask: ClientRequest): boolean {
    return this.#parts(ask, ask.steps).length === 1;
  }

  /** Records a request that may have executed, or may still execute. */
  unknown({ client, ask, invokedAt }: Invocation): void {
    for (const [key, together] of this.#parts(ask, ask.steps)) {
      if (together.every(isRead)) continue;
      const call = { client, key, invokedAt, completedAt: undefined };
      this.operations.push({ ...call, kind: "batch", steps: together });
    }
  }

  /** Splits the steps into atomic groups, each with the name of its object. */
  #parts({ unit }: ClientRequest, steps: readonly Step[]): (readonly [key: string, steps: Step[]])[] {
    const parts: (readonly [string, Step[]])[] = [];
    const byUnit = new Map<string, Step[]>();
    for (const step of steps) {
      const group = this.#keys.groupOf(step.on);
      const isTogether =
        group !== undefined && (unit === "partition" || (unit === "slot" && group.isOneSlot));
      const name = isTogether ? group.name : step.on;
      const known = byUnit.get(name);
      if (known !== undefined) known.push(step);
      else {
        const together = [step];
        byUnit.set(name, together);
        parts.push([group?.name ?? step.on, together]);
      }
    }
    return parts;
  }
}

const none: readonly Operation[] = [];
