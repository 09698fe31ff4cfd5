/** The main thread's handle on one worker thread. */

import { Worker } from "node:worker_threads";
import { type ThreadProgram, threadProgram } from "#script-thread";
import { messageOf } from "../../../base/errors.ts";
import { keptAlive, type Runtime, sleep } from "../../../base/runtime.ts";
import { isolatedThreadFlags } from "../../../base/thread-flags.ts";
import type { Log } from "../../../telemetry/log.ts";
import { luaModule } from "../../lua/module.ts";
import type { StartMessage, ThreadData, ThreadMessage } from "./thread-messages.ts";

/**
 * Node 20 can abort the whole process if a worker ends while V8 is optimizing its code in the background. So a thread is
 * never terminated to stop a script, and is left alone for this long first.
 */
const quietMs = 250;

/** Compiles the program with its position in the package, which stack frames then show. */
const loader = `
  const { code, ...position } = require("node:worker_threads").workerData.program;
  require("node:vm").compileFunction(code, ["require"], position)(require);`;

export interface ThreadListener {
  received(message: ThreadMessage): void;
  crashed(thrown: unknown): void;
}

export class Thread {
  /** Undefined while the thread is idle. */
  listener: ThreadListener | undefined;
  isTerminated = false;
  readonly #signal = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  readonly #stopFlag = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  /** Resolves with undefined if the thread could not be created. */
  readonly #started: Promise<Worker | undefined>;
  readonly #log: Log;
  #worker: Worker | undefined;

  constructor(log: Log) {
    this.#log = log;
    this.#started = threadProgram()
      .then((program) => this.#create(program))
      .catch((thrown) => void this.#crashed(thrown));
  }

  start(message: StartMessage): void {
    Atomics.store(this.#stopFlag, 0, 0);
    this.send(message);
  }

  /** The script ends soon, with the message `failed` or `finished`. */
  stop(): void {
    Atomics.store(this.#stopFlag, 0, 1);
    this.#wake();
  }

  /** The message's bytes are transferred. */
  send(message: StartMessage | ArrayBuffer): void {
    if (this.#worker === undefined) {
      void this.#started.then((worker) => worker && this.send(message));
      return;
    }
    this.#worker.postMessage(message, [message instanceof ArrayBuffer ? message : message.bytes]);
    this.#wake();
  }

  #wake(): void {
    Atomics.add(this.#signal, 0, 1);
    Atomics.notify(this.#signal, 0);
  }

  /** Its script must have ended. Resolves when its memory is free. */
  async terminate(runtime: Runtime): Promise<void> {
    this.listener = undefined;
    this.isTerminated = true;
    await keptAlive(runtime, sleep(runtime, quietMs));
    await (await this.#started)?.terminate();
  }

  #create(program: ThreadProgram): Worker {
    const workerData: ThreadData = { module: luaModule(), signal: this.#signal, stopFlag: this.#stopFlag };
    const worker = new Worker(loader, {
      eval: true,
      workerData: { ...workerData, program },
      ...isolatedThreadFlags(),
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.on("message", (message: ThreadMessage) => this.listener?.received(message));
    worker.on("error", (thrown) => this.#crashed(thrown));
    worker.unref();
    this.#worker = worker;
    return worker;
  }

  #crashed(thrown: unknown): void {
    this.isTerminated = true;
    this.#log.error(
      { event: "defect-survived", where: "redis", err: thrown },
      `a script's thread failed: ${messageOf(thrown)}`,
    );
    this.listener?.crashed(thrown);
  }
}
