/** A Redis client of `../worlds/transaction-world.ts`: it runs random commands across slots, and records their outcomes. */
import { sleep } from "../../../src/base/runtime.ts";
import type { Atomic, Command, State, Value } from "../checks/serializability.ts";
import { type Cluster, type ClusterNode, redisPort } from "../cluster.ts";
import type { SimNode } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";
import { RedisClient, type Reply, type ReplyHandler } from "./redis-client.ts";

const registers = ["r0", "r1", "r2", "r3"];
/** Only appended to, so they show how often each write was executed. */
const logs = ["log0", "log1", "log2", "log3"];
/** Only incremented, with WATCH. */
export const counter = "counter";
/** The items move between the lists, and between the sets. */
export const items = ["ash", "birch", "cedar", "elm", "fir", "oak"];
export const lists = ["list0", "list1", "list2"];
export const sets = ["set0", "set1", "set2"];

/**
 * Executes the commands in its first argument and returns their replies. The second argument is a number of
 * no-op commands, which can make it a long script.
 */
const script = `
for i = 1, ARGV[2] do redis.call("ping") end
local replies = {}
for i, command in ipairs(cjson.decode(ARGV[1])) do replies[i] = redis.call(unpack(command)) end
return replies`;

export interface Outcome extends Atomic {
  readonly node: ClusterNode;
  /** `resumable`: it must succeed even if another node fails. `oversized`: it must fail. */
  readonly kind: "resumable" | "strict" | "oversized";
  /** `ABORTED`: a watched key has changed. */
  readonly error: string | undefined;
}

/** What the clients of one round share. */
export class Round {
  readonly outcomes: Outcome[] = [];
  /** Selects the round's few kinds of action, each by a fraction. A narrow mix makes their races more likely. */
  readonly mix: readonly number[];
  /** All actions are pipelines. */
  readonly isPipelined: boolean;
  #clock = 0;

  constructor(random: Random, isPipelined: boolean) {
    this.isPipelined = isPipelined;
    this.mix = Array.from({ length: random.integer(2, 6) }, () => random.next());
  }

  tick(): number {
    return ++this.#clock;
  }
}

export class TransactionClient {
  readonly #cluster: Cluster;
  readonly #process: SimNode;
  readonly #node: ClusterNode;
  readonly #random: Random;
  readonly #round: Round;
  readonly #connection: RedisClient;

  constructor(cluster: Cluster, process: SimNode, node: ClusterNode, random: Random, round: Round) {
    this.#cluster = cluster;
    this.#process = process;
    this.#node = node;
    this.#random = random;
    this.#round = round;
    this.#connection = new RedisClient(cluster.clientNetwork.transportOf(process), node.id, redisPort);
  }

  /** Reads one key after the other through the library, which answers from the node's replicas where it may. */
  async read(times: number): Promise<void> {
    const { library, process } = this.#node;
    for (let i = 0; i < times; i++) {
      const key = this.#random.pick([...registers, ...logs]);
      await sleep(this.#process.runtime, this.#random.between(0, 2));
      if (this.#node.state !== "up") break;
      const invokedAt = this.#round.tick();
      const reply = await new Promise<Reply | undefined>((resolve) => {
        process.onCrash(() => resolve(undefined));
        process.after(0, () => {
          library!.get(key).then(
            (text) => resolve({ type: "$", text, elements: undefined }),
            () => resolve(undefined),
          );
        });
      });
      if (reply === undefined) break;
      this.#record("resumable", [["GET", key]], invokedAt, asArray(reply));
    }
    this.disconnect();
  }

  async run(actions: number): Promise<void> {
    for (let i = 0; i < actions && !this.#connection.isClosed; i++) {
      await sleep(this.#process.runtime, this.#random.between(0, 2));
      const index = Math.floor(this.#random.pick(this.#round.mix) * this.#actions.length);
      if (this.#round.isPipelined) await this.#randomPipeline();
      else await this.#actions[index]!(`<${this.#round.tick()}>`);
    }
    this.disconnect();
  }

  disconnect(): void {
    this.#connection.destroy();
  }

  async reset(): Promise<State> {
    await this.#send([
      ["FLUSHALL"],
      ["MSET", counter, "0", registers[0]!, "first"],
      ["RPUSH", lists[0]!, ...items],
      ["SADD", sets[0]!, ...items],
    ]);
    return this.snapshot();
  }

  /** Only consistent while no other client runs. */
  async snapshot(): Promise<State> {
    const reads = [
      ...[counter, ...registers, ...logs].map((key) => ["GET", key]),
      ...lists.map((key) => ["LRANGE", key, "0", "-1"]),
      ...sets.map((key) => ["SMEMBERS", key]),
    ];
    const replies = await this.#send(reads);
    this.disconnect();
    return Object.fromEntries(reads.map((read, i) => [read[1]!, decoded(replies[i]!, read)]));
  }

  /** `id` is unique. */
  readonly #actions: readonly ((id: string) => Promise<unknown>)[] = [
    (id) => this.#setThenGet(id),
    (id) => this.#bare("strict", ["MSETNX", ...this.#two(registers).flatMap((key) => [key, id])]),
    () => this.#bare("strict", ["RENAME", ...this.#two(registers)]),
    () => this.#bare("resumable", ["GETDEL", this.#random.pick(registers)]),
    (id) => this.#bare("resumable", this.#appends(id)[0]!),
    () => this.#bare("strict", this.#move()),
    (id) => this.#multi("strict", [this.#move(), ...this.#appends(id)]),
    (id) => this.#multi("resumable", [...this.#appends(id), ["PUBLISH", "channel", id]]),
    () => this.#multi("resumable", [["MGET", ...this.#two(registers), ...this.#two(logs)]]),
    () =>
      this.#multi(
        "resumable",
        sets.map((key) => ["SMEMBERS", key]),
      ),
    (id) => this.#multi("oversized", [...this.#appends(id), ["SETRANGE", counter, String(2 ** 24), "x"]]),
    (id) => this.#script([...this.#appends(id), this.#move()]),
    (id) => this.#script([["GET", this.#random.pick(logs)], ...this.#appends(id)]),
    (id) => this.#increment(id),
    (id) => this.#increment(id),
    (id) => this.#increment(id),
  ];

  #two(keys: readonly string[]): [string, string] {
    const first = this.#random.pick(keys);
    return [first, this.#random.pick(keys.filter((key) => key !== first))];
  }

  #appends(id: string): Command[] {
    return this.#two(logs).map((key) => ["APPEND", key, id]);
  }

  #move(): Command {
    if (this.#random.chance(0.5)) return ["RPOPLPUSH", ...this.#two(lists)];
    return ["SMOVE", ...this.#two(sets), this.#random.pick(items)];
  }

  #setThenGet(id: string): Promise<void> {
    const [first, second] = this.#two(registers);
    return this.#pipeline([
      ["MSET", first, id, second, id],
      ["GET", second],
    ]);
  }

  #randomPipeline(): Promise<void> {
    const random = this.#random;
    const commandOf = (): Command => {
      const id = `<${this.#round.tick()}>`;
      const [first, second] = this.#two(registers);
      const log = random.pick(logs);
      const commands = [
        ["APPEND", log, id],
        ["SET", first, id],
        ["GET", first],
        ["GET", log],
        ["MGET", first, second, log],
        ["EXISTS", first, second],
        ["DEL", first, second],
        ["MSET", first, id, second, id],
      ];
      // Only the logs show the order of all writes.
      return commands[random.chance(0.5) ? 0 : Math.floor(random.pick(this.#round.mix) * commands.length)]!;
    };
    return this.#pipeline(Array.from({ length: random.integer(2, 8) }, commandOf));
  }

  async #pipeline(commands: readonly Command[]): Promise<void> {
    const invokedAt = this.#round.tick();
    const replies = await this.#send(commands);
    let after: Outcome | undefined;
    for (const [i, command] of commands.entries())
      after = this.#record("resumable", [command], invokedAt, asArray(replies[i]), after);
  }

  /** The value that it read must still be there at the commit, so the read is recorded as part of the transaction. */
  async #increment(id: string): Promise<void> {
    const read = ["GET", counter];
    const [watched, value] = await this.#send([["WATCH", counter], read]);
    if (watched?.type !== "+" || value?.type !== "$") {
      this.#record("resumable", [read], 0, watched?.type === "+" ? value : watched);
      return this.disconnect();
    }
    const writes = [["SET", counter, String(Number(value.text) + 1)], this.#appends(id)[0]!];
    const invokedAt = this.#round.tick();
    const reply = await this.#exec(writes);
    const whole = reply?.elements ? { ...reply, elements: [value, ...reply.elements] } : reply;
    this.#record("strict", [read, ...writes], invokedAt, whole);
  }

  async #bare(kind: Outcome["kind"], command: Command): Promise<void> {
    const invokedAt = this.#round.tick();
    const [reply] = await this.#send([command]);
    this.#record(kind, [command], invokedAt, asArray(reply));
  }

  async #multi(kind: Outcome["kind"], commands: readonly Command[]): Promise<void> {
    const invokedAt = this.#round.tick();
    this.#record(kind, commands, invokedAt, await this.#exec(commands));
  }

  /** Declares all of its keys, or only the first few. */
  async #script(commands: readonly Command[]): Promise<void> {
    const keys = commands.flat().filter((arg) => [logs, lists, sets].some((some) => some.includes(arg)));
    const padding = this.#random.pick(["0", "70"]);
    const declared = this.#random.chance(0.5) ? keys : keys.slice(0, this.#random.integer(0, 2));
    const invokedAt = this.#round.tick();
    const [reply] = await this.#send([
      ["EVAL", script, String(declared.length), ...declared, JSON.stringify(commands), padding],
    ]);
    this.#record("strict", commands, invokedAt, reply);
  }

  async #exec(commands: readonly Command[]): Promise<Reply | undefined> {
    return (await this.#send([["MULTI"], ...commands, ["EXEC"]])).at(-1);
  }

  /** `reply` has the shape of an EXEC reply. */
  #record(
    kind: Outcome["kind"],
    commands: readonly Command[],
    invokedAt: number,
    reply: Reply | undefined,
    after?: Outcome,
  ): Outcome {
    const failure = reply && [reply, ...(reply.elements ?? [])].find(isFailure);
    const error = failure?.text ?? (reply && reply.elements === undefined ? "ABORTED" : undefined);
    const replies = failure ? undefined : reply?.elements?.map((one, i) => decoded(one, commands[i]!));
    const returnedAt = reply === undefined ? Number.POSITIVE_INFINITY : this.#round.tick();
    const outcome = { node: this.#node, kind, commands, replies, error, invokedAt, returnedAt, after };
    this.#round.outcomes.push(outcome);
    this.#cluster.sim.trace("client", describe(outcome));
    return outcome;
  }

  /** Undefined in place of each reply that the end of the connection cut off. */
  async #send(requests: readonly Command[]): Promise<(Reply | undefined)[]> {
    if (this.#connection.isClosed) return [];
    const askers: ReplyHandler[] = [];
    const replies = requests.map(
      () =>
        new Promise<Reply | undefined>((replied) => askers.push({ replied, lost: () => replied(undefined) })),
    );
    this.#connection.send(requests, askers);
    return await Promise.all(replies);
  }
}

export function describe({ node, commands, replies, error, invokedAt, returnedAt }: Outcome): string {
  const asked = commands.map((command) => command.join(" ")).join("; ");
  return `${invokedAt}-${returnedAt} at ${node.id}: ${asked} => ${error ?? JSON.stringify(replies)}`;
}

function asArray(reply: Reply | undefined): Reply | undefined {
  return reply && { type: "*", text: undefined, elements: [reply] };
}

function isFailure({ type, text }: Reply): boolean {
  return type === "-" && text !== "ERR no such key";
}

function decoded({ text, elements }: Reply, command: Command): Value {
  const values = elements?.map((element) => decoded(element, command));
  return (command[0] === "SMEMBERS" ? values?.sort() : values) ?? text ?? null;
}
