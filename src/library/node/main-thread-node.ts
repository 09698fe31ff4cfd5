/**
 * Lets worker threads rely on the main thread's member of their cluster. A worker can be terminated without notice, and
 * only the main thread learns that the process is ending, so only its node can hand over in time.
 */
import { getEnvironmentData, isMainThread, type MessagePort, setEnvironmentData } from "node:worker_threads";

/** The indexes of the shared counts. */
const State = { running: 0, open: 1 } as const;

export class MainThreadNode {
  readonly #name: string;
  /** How many such nodes are in each state. A worker inherits it only if it is created after the main thread's cache. */
  readonly #counts: Int32Array | undefined;

  /** `key` is equal for nodes that can stand in for each other. Other copies of this package use the same. */
  constructor(key: readonly unknown[]) {
    const name = `ringcache.main-thread-nodes:${JSON.stringify(key)}`;
    if (isMainThread && getEnvironmentData(name) === undefined)
      setEnvironmentData(name, new Int32Array(new SharedArrayBuffer(8)));
    this.#name = name;
    this.#counts = getEnvironmentData(name) as Int32Array | undefined;
  }

  /** Always false on the main thread itself. */
  is(state: keyof typeof State): boolean {
    return !isMainThread && this.#counts !== undefined && Atomics.load(this.#counts, State[state]) > 0;
  }

  /** On the main thread, offers a member to the workers. `start` is called when one of them uses its cache. */
  opened(start: () => void, closed: Promise<void>): void {
    if (!isMainThread) return;
    this.#count("open", closed);
    this.#channel(closed, (message) => message === "start" && start())?.postMessage("opened");
  }

  /** Announces a member that has started on the main thread. On a worker, asks for it, now or once it is opened. */
  started(closed: Promise<void>): void {
    if (isMainThread) {
      this.#count("running", closed);
      return;
    }
    const channel = this.#channel(closed, (message) => message === "opened" && channel?.postMessage("start"));
    channel?.postMessage("start");
  }

  #count(state: keyof typeof State, closed: Promise<void>): void {
    Atomics.add(this.#counts!, State[state], 1);
    void closed.then(() => Atomics.sub(this.#counts!, State[state], 1));
  }

  /** Undefined in a runtime whose channels would keep the process alive. */
  #channel(
    closed: Promise<void>,
    received: (message: unknown) => void,
  ): Pick<MessagePort, "postMessage"> | undefined {
    if (globalThis.BroadcastChannel?.prototype.unref === undefined) return undefined;
    const channel = new BroadcastChannel(this.#name);
    channel.onmessage = ({ data }) => received(data);
    channel.unref();
    void closed.then(() => channel.close());
    return channel;
  }
}
