/** Starts `shared-child.mjs` and has it execute code. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { ChildError } from "./processes/library-process.ts";
import { Program } from "./processes/node-process.ts";

const checkout = fileURLToPath(new URL("../..", import.meta.url));
const answerMsMax = 90_000;

export class SharedProcess extends Program {
  #calls = 0;

  /** `folder`: this checkout or the build of a release, so the child must keep its path. */
  constructor(options: Readonly<Record<string, unknown>>, launcher?: readonly string[], folder = checkout) {
    super([JSON.stringify(options)], join(folder, "tests/support/shared-child.mjs"), launcher);
  }

  /** Executes the body of an asynchronous function that sees `cache`, `seen`, `block(ms)` and `say(message)`. */
  async run<R = unknown>(code: string): Promise<R> {
    const id = ++this.#calls;
    this.send(JSON.stringify([id, code]));
    const line = await this.until(
      () => this.stdout.match(new RegExp(`^\\[${id},.*\\n`, "m"))?.[0],
      code,
      answerMsMax,
    );
    const [, result, error] = JSON.parse(line);
    if (error !== undefined) throw new ChildError(error);
    return result as R;
  }

  /** Evaluates an expression on the node's thread, which must have started, as a debugger would. */
  runInThread<R = unknown>(expression: string): Promise<R> {
    const request = { id: 1, method: "Runtime.evaluate", params: { expression, returnByValue: true } };
    return this.run(`
      const { once } = process.getBuiltinModule("node:events");
      const session = new (process.getBuiltinModule("node:inspector").Session)();
      session.connect();
      const attached = once(session, "NodeWorker.attachedToWorker");
      session.post("NodeWorker.enable", { waitForDebuggerOnStart: false });
      const [{ params: { sessionId } }] = await attached;
      const answered = once(session, "NodeWorker.receivedMessageFromWorker");
      session.post("NodeWorker.sendMessageToWorker", { sessionId, message: JSON.stringify(${JSON.stringify(request)}) });
      const [{ params }] = await answered;
      await new Promise(setImmediate);
      session.disconnect();
      return JSON.parse(params.message).result.result.value;`);
  }

  async ready(): Promise<this> {
    await this.run("await cache.bindToProcess()");
    return this;
  }

  /** Resolves when the code has called `say` with this text. */
  async said(text: string): Promise<void> {
    await this.until(() => this.stdout.includes(JSON.stringify(text)) || undefined, text, answerMsMax);
  }

  /** Stores the numbers from 0 under the keys `key:0` and so on. */
  fill(count: number): Promise<void> {
    return this.run(`
      const { errors } = await cache.setMany(Array.from({ length: ${count} }, (_, i) => ["key:" + i, i]));
      for (const error of errors.values()) throw error;`);
  }

  /** How many of the entries of {@link fill} exist. */
  count(count: number): Promise<number> {
    return this.run(
      `return (await cache.getMany(Array.from({ length: ${count} }, (_, i) => "key:" + i))).size`,
    );
  }

  /** Reads the keys often enough for the near cache to keep those that it can. */
  async readRepeatedly(keys: readonly string[]): Promise<void> {
    for (let i = 0; i < 5; i++)
      await this.run(`await Promise.all(${JSON.stringify(keys)}.map((key) => cache.get(key)))`);
  }

  /** Reads the keys until the near cache has them all. */
  cacheNear(keys: readonly string[]): Promise<void> {
    return this.run(`
      const keys = ${JSON.stringify(keys)};
      while (keys.some((key) => cache.peek(key) === undefined)) await cache.getMany(keys);`);
  }
}
