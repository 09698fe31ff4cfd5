/**
 * Decides whether a history is linearizable: whether each operation can be assigned a single point between
 * its invocation and its response at which it took effect. Objects are independent, so each is checked
 * separately (Herlihy and Wing, "Linearizability", 1990: locality). The search is that of Wing and Gong
 * (1993), with Lowe's cache of visited configurations ("Testing for linearizability", 2017).
 *
 * Most objects are single keys. Keys that are read and written atomically together form one object.
 */
import {
  type Action,
  act,
  type Entry,
  entryOf,
  exact,
  refused,
  type Slack,
  type Span,
  type Value,
} from "./register.ts";

/** Characters of a value that a message shows. */
const valueShownMax = 24;

interface Call extends Span {
  /** Used only in messages. */
  readonly client: string;
  /**
   * The object: a key, or the name of a key group. Equal timestamps count as simultaneous, so operations
   * whose intervals touch are concurrent.
   */
  readonly key: string;
  /**
   * For an operation without a response: it took effect before every operation invoked after this time, or
   * never.
   */
  readonly lostAt?: number;
  /** Operations known to have executed before this one, such as earlier ones on the same connection. */
  readonly after?: readonly Operation[];
}

/** An action on one of several keys. */
export type Step = Action & { readonly on: string };

/** Leave out operations that certainly didn't take effect. One without `completedAt` may have, may still do so, or never. */
export type Operation = Call & (Action | { readonly kind: "batch"; readonly steps: readonly Step[] });

export type Verdict =
  /** `undecided`: how many keys would have taken more steps than allowed. */
  | { readonly ok: true; readonly undecided: number }
  | {
      readonly ok: false;
      readonly key: string;
      /** The longest order found that explains a part of the history. */
      readonly explained: readonly Operation[];
      /** The remaining operations that could have come next. None is consistent with the state. */
      readonly unexplained: readonly Operation[];
    };

export interface Rules {
  /** What every key held at first. */
  readonly initial?: Value;
  /** Entries may be evicted at any moment, and then stay absent. */
  readonly evicts?: boolean;
  readonly slack?: Slack;
  /** The search limit per object. Many unknown outcomes can make a search impractically long. */
  readonly stepsMax?: number;
}

export function checkLinearizability(history: readonly Operation[], rules: Rules = {}): Verdict {
  const byKey = new Map<string, Operation[]>();
  for (const operation of history) {
    const same = byKey.get(operation.key);
    if (same === undefined) byKey.set(operation.key, [operation]);
    else same.push(operation);
  }
  let undecided = 0;
  for (const [key, operations] of byKey) {
    const verdict = new Search(key, operations, rules).run();
    if (!verdict.ok) return verdict;
    undecided += verdict.undecided;
  }
  return { ok: true, undecided };
}

/** The entry of each of the object's keys, by key index. */
type State = readonly (Entry | undefined)[];

/** An operation prepared for the search. */
interface Candidate {
  readonly operation: Operation;
  readonly actions: readonly Action[];
  /** The key index of each action. */
  readonly keyIndexes: readonly number[];
  /** The distinct key indexes. */
  readonly touched: readonly number[];
  /** Which candidates must have been taken before. */
  readonly after: readonly number[];
}

/** One step of the search: the candidate that was linearized next, and the state before it. */
interface Choice {
  readonly candidate: number;
  /** A bit per touched key, set if its entry was assumed to have expired or been evicted. */
  readonly gone: number;
  readonly state: State;
}

/** A depth-first search for a valid order of one object's operations. */
class Search {
  readonly #key: string;
  readonly #evicts: boolean;
  readonly #slack: Slack;
  /** Completed operations, then those with an unknown outcome, each sorted by invocation time. */
  readonly #candidates: readonly Candidate[];
  readonly #knownCount: number;
  readonly #taken: Uint8Array;
  readonly #choices: Choice[] = [];
  /**
   * Configurations that have failed or are being explored, each with the sets of unknown operations taken to
   * reach it.
   */
  readonly #visited = new Map<string, bigint[]>();
  /** A bit for each unknown operation that has been taken. */
  #unknownTaken = 0n;
  #state: State;
  /** All known operations before this one have been taken. */
  #low = 0;
  #longest: readonly Choice[] = [];
  #stepsLeft: number;

  constructor(
    key: string,
    operations: readonly Operation[],
    { initial, evicts = false, slack = exact, stepsMax = Number.POSITIVE_INFINITY }: Rules,
  ) {
    this.#stepsLeft = stepsMax;
    this.#key = key;
    this.#evicts = evicts;
    this.#slack = slack;
    const byCall = (a: Operation, b: Operation): number => a.invokedAt - b.invokedAt;
    const known = operations.filter((operation) => operation.completedAt !== undefined).sort(byCall);
    // A read without an answer says nothing and changes nothing.
    const unknown = operations.filter(
      ({ completedAt, kind }) => completedAt === undefined && kind !== "get" && kind !== "has",
    );
    const keyIndexes = new KeyIndexes();
    const numbers = new Map(known.map((operation, i) => [operation, i]));
    this.#candidates = [...known, ...unknown.sort(byCall)].map((operation) =>
      keyIndexes.candidate(operation, numbers),
    );
    this.#knownCount = known.length;
    this.#taken = new Uint8Array(this.#candidates.length);
    const first = initial === undefined ? undefined : entryOf(initial);
    this.#state = new Array<Entry | undefined>(keyIndexes.count).fill(first);
  }

  run(): Verdict {
    let from = 0;
    let gone = 0;
    for (;;) {
      if (this.#low === this.#knownCount) return { ok: true, undecided: 0 };
      if (this.#stepsLeft-- === 0) return { ok: true, undecided: 1 };
      if (this.#next(from, gone)) {
        from = 0;
        gone = 0;
        continue;
      }
      const undone = this.#undo();
      if (undone === undefined) return this.#failure();
      from = undone.candidate;
      gone = undone.gone + 1;
    }
  }

  /**
   * Takes the first eligible candidate that leads to a new configuration. After backtracking, resumes at
   * candidate `from` with mask `gone`.
   */
  #next(from: number, gone: number): boolean {
    const first = this.#firstAnswer();
    let mask = gone;
    for (let i = from === 0 && gone === 0 ? this.#low : from; i < this.#candidates.length; i++, mask = 0) {
      const candidate = this.#candidates[i]!;
      if (candidate.operation.invokedAt > first) {
        // The rest of this group was invoked even later. Skip to the unknown operations, or stop.
        if (i >= this.#knownCount) return false;
        i = this.#knownCount - 1;
        continue;
      }
      if (this.#taken[i] === 1 || candidate.after.some((one) => this.#taken[one] === 0)) continue;
      if (candidate.operation.lostAt !== undefined && this.#isLater(candidate.operation.lostAt)) continue;
      for (; mask < 1 << candidate.touched.length; mask++) {
        const state = this.#mayHaveGone(candidate, mask, first);
        if (state !== undefined && this.#try(i, mask, state)) return true;
      }
    }
    return false;
  }

  /**
   * The state after the entries in `mask` have expired or been evicted. Undefined if that is impossible, or
   * if another entry must have expired.
   */
  #mayHaveGone({ touched, operation }: Candidate, mask: number, untilMs: number): State | undefined {
    let state = this.#state;
    for (let bit = 0; bit < touched.length; bit++) {
      const keyIndex = touched[bit]!;
      const entry = state[keyIndex];
      if ((mask & (1 << bit)) !== 0) {
        if (entry === undefined || !(this.#evicts || entry.mayEndMs <= untilMs)) return undefined;
        state = withEntry(state, keyIndex, undefined);
      } else if (entry !== undefined && entry.endsMs < operation.invokedAt) return undefined;
    }
    return state;
  }

  #try(i: number, gone: number, from: State): boolean {
    const before = this.#state;
    const state = this.#apply(this.#candidates[i]!, from);
    // An unknown operation without effect can be omitted.
    if (state === refused || (i >= this.#knownCount && state === from)) return false;
    this.#take(i);
    this.#state = state;
    if (this.#isNew()) {
      this.#choices.push({ candidate: i, gone, state: before });
      if (this.#choices.length > this.#longest.length) this.#longest = [...this.#choices];
      return true;
    }
    this.#release(i);
    this.#state = before;
    return false;
  }

  /**
   * False if this configuration was already reached with a subset of the unknown operations, because that
   * visit covers every continuation of this one.
   */
  #isNew(): boolean {
    const name = this.#configuration();
    const taken = this.#unknownTaken;
    const before = this.#visited.get(name);
    if (before === undefined) this.#visited.set(name, [taken]);
    else if (before.some((fewer) => (fewer & taken) === fewer)) return false;
    else before.push(taken);
    return true;
  }

  #apply({ operation, actions, keyIndexes }: Candidate, from: State): State | typeof refused {
    let state = from;
    for (let i = 0; i < actions.length; i++) {
      const keyIndex = keyIndexes[i]!;
      const before = state[keyIndex];
      const after = act(before, actions[i]!, operation, this.#slack);
      if (after === refused) return refused;
      if (after !== before) state = withEntry(state, keyIndex, after);
    }
    return state;
  }

  #undo(): Choice | undefined {
    const choice = this.#choices.pop();
    if (choice === undefined) return undefined;
    this.#release(choice.candidate);
    this.#state = choice.state;
    return choice;
  }

  #take(i: number): void {
    this.#taken[i] = 1;
    if (i >= this.#knownCount) this.#unknownTaken |= 1n << BigInt(i - this.#knownCount);
    while (this.#low < this.#knownCount && this.#taken[this.#low] === 1) this.#low++;
  }

  #release(i: number): void {
    this.#taken[i] = 0;
    if (i >= this.#knownCount) this.#unknownTaken &= ~(1n << BigInt(i - this.#knownCount));
    if (i < this.#low) this.#low = i;
  }

  /** Whether an operation invoked after `ms` has already been taken. */
  #isLater(ms: number): boolean {
    for (let i = this.#knownCount - 1; i >= 0 && this.#candidates[i]!.operation.invokedAt > ms; i--) {
      if (this.#taken[i] === 1) return true;
    }
    return false;
  }

  /**
   * The earliest response time among the remaining completed operations. An operation invoked later can't be
   * next.
   */
  #firstAnswer(): number {
    let first = Number.POSITIVE_INFINITY;
    for (let i = this.#low; i < this.#knownCount; i++) {
      const { invokedAt, completedAt } = this.#candidates[i]!.operation;
      if (invokedAt > first) break;
      if (this.#taken[i] === 0) first = Math.min(first, completedAt!);
    }
    return first;
  }

  /**
   * A cache key made of the completed operations taken (all before `low`, and a few after it) and the
   * object's state.
   */
  #configuration(): string {
    let name = `${this.#low}`;
    const first = this.#firstAnswer();
    for (let i = this.#low; i < this.#knownCount; i++) {
      if (this.#taken[i] === 1) name += `,${i}`;
      else if (this.#candidates[i]!.operation.invokedAt > first) break;
    }
    for (const entry of this.#state) {
      if (entry === undefined) name += ";";
      else {
        const endMs = entry.mayEndMs === Number.POSITIVE_INFINITY ? "" : entry.mayEndMs;
        name += `;${endMs}${entry.isTagged === true ? "#" : "="}${entry.value}`;
      }
    }
    return name;
  }

  #failure(): Verdict {
    const explained = this.#longest.map(({ candidate }) => this.#candidates[candidate]!.operation);
    const done = new Set(explained);
    const left = this.#candidates
      .slice(0, this.#knownCount)
      .map(({ operation }) => operation)
      .filter((operation) => !done.has(operation));
    const firstAnswer = Math.min(...left.map((operation) => operation.completedAt!));
    const unexplained = left.filter((operation) => operation.invokedAt <= firstAnswer);
    return { ok: false, key: this.#key, explained, unexplained };
  }
}

function withEntry(state: State, keyIndex: number, entry: Entry | undefined): State {
  if (state.length === 1) return [entry];
  const next = [...state];
  next[keyIndex] = entry;
  return next;
}

/** Assigns an index to each key of an object. */
class KeyIndexes {
  readonly #indexes = new Map<string, number>();

  get count(): number {
    return this.#indexes.size;
  }

  candidate(operation: Operation, numbers: ReadonlyMap<Operation, number>): Candidate {
    const steps = operation.kind === "batch" ? operation.steps : [operation];
    const keyIndexes = steps.map((step) => this.#indexOf("on" in step ? step.on : ""));
    // An operation without a response imposes no order, because it may still execute after this one.
    const after = (operation.after ?? []).flatMap((one) => numbers.get(one) ?? []);
    return { operation, actions: steps, keyIndexes, touched: [...new Set(keyIndexes)], after };
  }

  #indexOf(key: string): number {
    const known = this.#indexes.get(key);
    if (known !== undefined) return known;
    this.#indexes.set(key, this.#indexes.size);
    return this.#indexes.size - 1;
  }
}

function short(value: Value | boolean | number): string {
  const text = String(value);
  return text.length <= valueShownMax ? text : `${text.slice(0, valueShownMax)}...`;
}

function describeAction(action: Action, isKnown: boolean): string {
  const { kind } = action;
  const given: Value[] = [];
  if ("expected" in action) given.push(short(action.expected));
  if ("value" in action) given.push(short(action.value));
  if (kind === "add") given.push(String(action.by));
  if ("ttlMs" in action && action.ttlMs !== undefined) given.push(`for ${action.ttlMs} ms`);
  const result = !isKnown ? "?" : "result" in action || kind === "get" ? short(action.result) : "ok";
  return `${given.map((one) => ` ${one}`).join("")}: ${result}`;
}

/** One line per operation. */
export function describeOperation(operation: Operation): string {
  const { client, key, invokedAt, completedAt } = operation;
  const isKnown = completedAt !== undefined;
  const what =
    operation.kind === "batch"
      ? operation.steps.map((step) => `${step.kind} ${step.on}${describeAction(step, isKnown)}`).join(", ")
      : `${operation.kind} ${key}${describeAction(operation, isKnown)}`;
  return `[${timeOf(invokedAt)}..${completedAt === undefined ? "" : timeOf(completedAt)}] ${client} ${what}`;
}

function timeOf(ms: number): string {
  return String(Math.round(ms * 1_000) / 1_000);
}

/** A verdict for a person to read: the end of what could be explained and what could not. */
export function describeVerdict(verdict: Verdict): string {
  if (verdict.ok) return verdict.undecided === 0 ? "linearizable" : `${verdict.undecided} keys not decided`;
  return [
    `key ${verdict.key} is not linearizable; after`,
    ...verdict.explained.slice(-10).map((operation) => `  ${describeOperation(operation)}`),
    "none of these can be next:",
    ...verdict.unexplained.map((operation) => `  ${describeOperation(operation)}`),
  ].join("\n");
}
