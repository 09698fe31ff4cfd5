/** Starts `threads-app.mjs` and has its threads execute code. */
import { fileURLToPath } from "node:url";
import { Program } from "../../support/processes/node-process.ts";

const script = fileURLToPath(new URL("threads-app.mjs", import.meta.url));
const answerMsMax = 90_000;

export class ThreadsApp extends Program {
  #calls = 0;

  constructor(options: object, launcher?: readonly string[]) {
    super([JSON.stringify(options)], script, launcher);
  }

  /** Executes the body of an asynchronous function. Thread 0 is the main thread, and any other starts at its first use. */
  async run<R = unknown>(thread: number, code: string): Promise<R> {
    const id = ++this.#calls;
    this.send(JSON.stringify([id, thread, code]));
    const find = () => this.stdout.match(new RegExp(`^\\[${id},.*\\n`, "m"))?.[0];
    const [, result, error] = JSON.parse(await this.until(find, code, answerMsMax));
    if (error !== undefined) throw new Error(error);
    return result as R;
  }

  /** Opens a cache in each of the threads at the same moment. */
  async open(...threads: number[]): Promise<void> {
    await Promise.all(threads.map((thread) => this.run(thread, "await open()")));
  }
}
