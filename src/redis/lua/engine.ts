/** Runs scripts within their limits. The interpreter is created on first use, and replaced after a trap. */
import { scriptLimitPrefix } from "../../cache/keyspace/result.ts";
import type { Span } from "../../storage/span.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { stepsMax } from "./instance.ts";
import { Interpreter } from "./interpreter.ts";
import { isRaised } from "./redis-library.ts";
import type { Run } from "./run.ts";

/** WebAssembly memory never shrinks, and one script's garbage must not count against the next. */
const keptBytesMax = 32 * 1024 * 1024;

export function limitError(limit: string): string {
  return `${scriptLimitPrefix}${limit} limit`;
}

export class Engine {
  #interpreter: Interpreter | undefined;

  /** Returns an error's text if the script doesn't compile. */
  check(sha: string, source: Span): string | undefined {
    let compiled: number | string = 0;
    const failure = this.#limited(stepsMax, undefined, (interpreter) => {
      compiled = interpreter.compile(sha, source);
    });
    return typeof compiled === "string" ? compiled : failure;
  }

  /** Writes the script's reply unless it is suspended. After a limit error, which is returned, `out` must be discarded. */
  start(run: Run, out: ReplyWriter, steps: number = stepsMax): string | undefined {
    return this.#limited(steps, run, (interpreter) => interpreter.start(run, out));
  }

  /** Lua 5.1 can neither yield everywhere nor resume with an error. */
  canResume(run: Run, reply: Buffer): boolean {
    return this.#interpreter?.holds(run) === true && !isRaised(run.style!, reply);
  }

  /** As {@link start}, with the reply to the pending call. */
  resume(run: Run, reply: Buffer, out: ReplyWriter): string | undefined {
    return this.#limited(stepsMax, run, (interpreter) => interpreter.resume(run, reply, out));
  }

  /** Frees a run that won't be resumed. */
  abandon(run: Run): void {
    if (this.#interpreter?.holds(run) === true)
      this.#limited(stepsMax, undefined, (interpreter) => interpreter.abandon(run));
  }

  #limited(
    steps: number,
    run: Run | undefined,
    work: (interpreter: Interpreter) => void,
  ): string | undefined {
    this.#interpreter ??= new Interpreter();
    const { lua } = this.#interpreter;
    lua.steps = steps;
    try {
      work(this.#interpreter);
      if (lua.heap.length > keptBytesMax && run?.yielded === undefined) this.#interpreter = undefined;
      return undefined;
    } catch (thrown) {
      this.#interpreter = undefined;
      const limit = lua.limitOf(thrown);
      if (limit === undefined) throw thrown;
      return limitError(limit);
    } finally {
      if (run !== undefined) run.steps = steps - lua.steps;
    }
  }
}
