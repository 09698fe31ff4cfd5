/** The program of a worker thread. It runs one script after another, and blocks while the main thread executes their commands. */
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { systemRuntime } from "../../../base/runtime.ts";
import { Engine } from "../../lua/engine.ts";
import { LimitExceeded, stepsMax } from "../../lua/instance.ts";
import { Run } from "../../lua/run.ts";
import { BufferPool } from "../../resp/buffer-pool.ts";
import { ReplyWriter } from "../../resp/writer.ts";
import { CommandBuffer, discardedReply } from "./command-buffer.ts";
import type { RunnerOptions } from "./runner.ts";
import {
  decodeStart,
  encodeCommands,
  type StartMessage,
  type ThreadData,
  type ThreadMessage,
  transferable,
} from "./thread-messages.ts";

const port = parentPort!;
const data = workerData as ThreadData;
const buffers = new BufferPool();
/** The running script has taken more steps than the main thread allows. */
let isHeavy = false;
const engine = new Engine({
  module: () => data.module,
  beforeGrowth() {
    send({ kind: "memory" });
    receiveReply();
  },
  refill() {
    checkStopFlag();
    isHeavy = true;
    return stepsMax;
  },
});

function send(message: ThreadMessage, transferred: ArrayBuffer[] = []): void {
  port.postMessage(message, transferred);
}

function checkStopFlag(): void {
  if (Atomics.load(data.stopFlag, 0) === 1) throw new LimitExceeded("time");
}

function receiveReply(): ArrayBuffer {
  return receive(checkStopFlag) as ArrayBuffer;
}

function receive(beforeWaiting?: () => void): StartMessage | ArrayBuffer {
  for (;;) {
    const seen = Atomics.load(data.signal, 0);
    const received = receiveMessageOnPort(port);
    if (received !== undefined) return received.message;
    beforeWaiting?.();
    Atomics.wait(data.signal, 0, seen);
  }
}

function execute({ invocation, protocol, checks }: RunnerOptions): void {
  const buffer = new CommandBuffer(checks);
  const out = new ReplyWriter(buffers, protocol, 0);
  const run = new Run(invocation, {
    call(command) {
      if (buffer.add(command)) return discardedReply;
      const commands = encodeCommands(buffer.take());
      send({ kind: "suspended", commands }, [commands]);
      return Buffer.from(receiveReply());
    },
    log: (level, message) => send({ kind: "log", level, message }),
    monotonicMs: systemRuntime.monotonicMs,
  });
  isHeavy = false;
  const error = engine.start(run, out, stepsMax);
  if (error !== undefined) send({ kind: "failed", error });
  else {
    const [commands, reply] = [encodeCommands(buffer.take()), transferable(out.drain())];
    send({ kind: "finished", commands, reply, isHeavy }, [commands, reply]);
  }
}

for (;;) {
  const message = receive();
  // A stopped script may have left a reply behind.
  if (!(message instanceof ArrayBuffer)) execute(decodeStart(message));
}
