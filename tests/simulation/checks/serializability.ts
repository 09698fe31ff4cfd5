/** A model of a few Redis commands, and a search for a serial order that explains what concurrent clients saw. */

export type Command = readonly string[];
/** A reply. Integers and errors are text. */
export type Value = string | null | readonly Value[];
/** Sets are sorted arrays. A missing string is null, and a missing collection is empty. */
export type State = Record<string, Value>;

/** Commands that must take effect at one instant between `invokedAt` and `returnedAt`. */
export interface Atomic {
  readonly commands: readonly Command[];
  /** Undefined: the client disconnected, so they may or may not have been executed. */
  readonly replies: readonly Value[] | undefined;
  readonly invokedAt: number;
  readonly returnedAt: number;
  /** The operation before this one in its pipeline. */
  readonly after?: Atomic | undefined;
}

const model: Record<string, (state: State, ...args: string[]) => Value> = {
  GET: (state, key) => state[key]!,
  MGET: (state, ...keys) => keys.map((key) => state[key]!),
  LRANGE: (state, key) => state[key]!,
  SMEMBERS: (state, key) => state[key]!,
  EXISTS: (state, ...keys) => String(keys.filter((key) => state[key] !== null).length),
  DEL: (state, ...keys) => String(keys.filter((key) => model.GETDEL!(state, key) !== null).length),
  PUBLISH: () => "0",
  SET: setAll,
  MSET: setAll,
  MSETNX(state, ...pairs) {
    if (pairs.some((key, i) => i % 2 === 0 && state[key] !== null)) return "0";
    setAll(state, ...pairs);
    return "1";
  },
  GETDEL(state, key) {
    const value = state[key]!;
    state[key] = null;
    return value;
  },
  APPEND(state, key, suffix) {
    const value = `${state[key] ?? ""}${suffix}`;
    state[key] = value;
    return String(value.length);
  },
  RENAME(state, from, to) {
    if (state[from] === null) return "ERR no such key";
    state[to] = state[from]!;
    state[from] = null;
    return "OK";
  },
  RPOPLPUSH(state, from, to) {
    const item = itemsOf(state, from).at(-1);
    if (item === undefined) return null;
    state[from] = itemsOf(state, from).slice(0, -1);
    state[to] = [item, ...itemsOf(state, to)];
    return item;
  },
  SMOVE(state, from, to, member) {
    if (!itemsOf(state, from).includes(member)) return "0";
    state[from] = itemsOf(state, from).filter((other) => other !== member);
    state[to] = [...new Set([member, ...itemsOf(state, to)])].sort();
    return "1";
  },
};

function setAll(state: State, ...pairs: string[]): Value {
  for (let i = 0; i < pairs.length; i += 2) state[pairs[i]!] = pairs[i + 1]!;
  return "OK";
}

export function itemsOf(state: State, key: string): readonly string[] {
  return state[key] as readonly string[];
}

/** Wing and Gong's search, memoized. Both states must list the same keys in the same order. */
export function isStrictlySerializable(initial: State, history: readonly Atomic[], final: State): boolean {
  const goal = JSON.stringify(final);
  const visited = new Set<string>();
  const search = (state: State, left: readonly Atomic[]): boolean => {
    const text = JSON.stringify(state);
    if (text === goal && left.every(({ replies }) => replies === undefined)) return true;
    const position = `${left.map((one) => history.indexOf(one))}${text}`;
    if (visited.has(position)) return false;
    visited.add(position);
    const firstReturn = Math.min(...left.map(({ returnedAt }) => returnedAt));
    return left.some((next) => {
      if (next.invokedAt > firstReturn || (next.after && left.includes(next.after))) return false;
      const changed = { ...state };
      const replies = next.commands.map(([name, ...args]) => model[name!]!(changed, ...args));
      if (next.replies && JSON.stringify(replies) !== JSON.stringify(next.replies)) return false;
      const rest = left.filter((other) => other !== next);
      return search(changed, rest);
    });
  };
  return search(initial, history);
}
