/** Runs scripts within their limits. The interpreter is created on first use, and replaced after a trap. */
import { scriptLimitPrefix } from "../../engine/results/result.ts";
import type { Span } from "../../storage/span.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { type InstanceOptions, stepsMax } from "./instance.ts";
import { Interpreter } from "./interpreter.ts";
import type { Run } from "./run.ts";

/**
 * An interpreter whose memory has grown beyond this is discarded: WebAssembly memory never shrinks, and one
 * script's garbage must not count against the next.
 */
const keptBytesMax = 32 * 1024 * 1024;

const compileStepsMax = 3 * stepsMax;

export function limitError(limit: string): string {
  return `${scriptLimitPrefix}${limit} limit`;
}

export class Engine {
  readonly #options: InstanceOptions;
  #interpreter: Interpreter | undefined;

  constructor(options: InstanceOptions) {
    this.#options = options;
  }

  /** Returns an error message if the script doesn't compile. */
  check(sha: string, source: Span): string | undefined {
    let compiled: number | string = 0;
    const failure = this.#limited(compileStepsMax, undefined, (interpreter) => {
      compiled = interpreter.compile(sha, source);
    });
    return typeof compiled === "string" ? compiled : failure;
  }

  /** Writes the script's reply unless it is suspended. After a limit error, which is returned, `out` must be discarded. */
  start(run: Run, out: ReplyWriter, steps: number): string | undefined {
    return this.#limited(steps, run, (interpreter) => interpreter.start(run, out));
  }

  /** False if the script was suspended where Lua 5.1 can't yield, or if its interpreter has been replaced. */
  canResume(run: Run): boolean {
    return this.#interpreter?.holds(run) === true;
  }

  /** As {@link start}, with the reply to the pending call. */
  resume(run: Run, reply: Buffer, out: ReplyWriter, steps: number): string | undefined {
    return this.#limited(steps, run, (interpreter) => interpreter.resume(run, reply, out));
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
    this.#interpreter ??= new Interpreter(this.#options);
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
