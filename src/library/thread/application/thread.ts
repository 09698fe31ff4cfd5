/** The application's view of a running node's thread. The simulator has its own implementation. */
import type { ExitStep } from "../../../process/process-exit.ts";
import type { FromNode, ToNode } from "../shared/messages.ts";

export interface Thread {
  /** See `Flag`. */
  readonly flags: Int32Array;
  /** False for the fallback, which runs on the application's thread. */
  readonly isSeparate: boolean;
  post(message: ToNode): void;
  /** Sends the process's `NetworkDefaults` if they have changed. Node has no event for that. */
  updateNetworkDefaults(): void;
  /** Takes the next message without waiting for the event loop. Undefined if none has arrived. */
  receive(): FromNode | undefined;
  /** Blocks the application's thread until the node has taken the step, or for at most `timeoutMs`. */
  waitFor(step: ExitStep, timeoutMs: number): void;
  /** Lets the thread end. No more messages are delivered. */
  close(): void;
}

export interface ThreadListener {
  received(message: FromNode): void;
  /** The thread has ended, or could not start. Never called synchronously, nor after `close`. */
  died(error: unknown): void;
}

/** Starts the node's thread, or with `isFallback` runs the node on the application's thread. May throw. */
export type StartThread = (listener: ThreadListener, isFallback: boolean) => Thread;
