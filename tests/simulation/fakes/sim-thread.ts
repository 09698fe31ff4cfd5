/**
 * The library as `sharedCache` has it, on the other side of a thread boundary. Messages in both directions are
 * delayed, sometimes for as long as an event loop is blocked. The application's side runs in the node's simulated
 * process, but its near cache can still be read after that has paused or crashed, as if only the node's thread had.
 */
import type { Runtime } from "../../../src/base/runtime.ts";
import type { DirectNode } from "../../../src/library/node/direct-node.ts";
import type { Thread, ThreadListener } from "../../../src/library/thread/application/thread.ts";
import { ThreadNode } from "../../../src/library/thread/application/thread-node.ts";
import { NodeServer } from "../../../src/library/thread/node/node-server.ts";
import { type FromNode, newFlags } from "../../../src/library/thread/shared/messages.ts";
import type { Random } from "../random.ts";
import type { SimNode, Simulation } from "./sim-runtime.ts";

const delayMs = [0.01, 0.3] as const;
const blockedMs = [5, 700] as const;

/** One direction of a message port. It keeps the order of messages. */
class Channel<T> {
  readonly #sim: Simulation;
  readonly #process: SimNode;
  readonly #random: Random;
  #lastAtMs = 0;

  constructor(sim: Simulation, process: SimNode, random: Random) {
    this.#sim = sim;
    this.#process = process;
    this.#random = random;
  }

  send(message: T, blockedChance: number, arrive: (message: T) => void): void {
    const isBlocked = blockedChance > 0 && this.#random.chance(blockedChance);
    const [minMs, maxMs] = isBlocked ? blockedMs : delayMs;
    // Strictly later, so that rounding can't swap two messages.
    this.#lastAtMs = Math.max(this.#lastAtMs + 1e-6, this.#sim.nowMs + this.#random.between(minMs, maxMs));
    this.#process.after(this.#lastAtMs - this.#sim.nowMs, () => arrive(message));
  }
}

/** Puts a thread boundary between the library and `handle`, whose node must have been started with `isThread`. */
export function behindThread(
  sim: Simulation,
  process: SimNode,
  handle: DirectNode,
  nearBytesMax: number,
  /** The probability that a message finds the application's event loop blocked. */
  blockedChance = 0.01,
): ThreadNode {
  const random = sim.random.fork();
  const offsetMs = random.between(-1e7, 1e10);
  // The threads' clocks have different origins, and the application's exceeds 32 bits.
  const runtime: Runtime = {
    ...process.runtime,
    monotonicMs: () => process.runtime.monotonicMs() + offsetMs,
  };
  const startThread = ({ received }: ThreadListener): Thread => {
    const flags = newFlags();
    const toNode = new Channel<Parameters<NodeServer["receive"]>[0]>(sim, process, random);
    const fromNode = new Channel<FromNode>(sim, process, random);
    const server = new NodeServer({
      handle,
      flags,
      post: (message) => fromNode.send(message, blockedChance, received),
    });
    return {
      flags,
      post: (message) => toNode.send(message, 0, (arrived) => server.receive(arrived)),
      updateNetworkDefaults() {},
      receive: () => undefined,
      isSeparate: true,
      waitFor() {},
      close() {},
    };
  };
  const near = { sizeBytesMax: nearBytesMax, sharesValues: false, isEventual: false };
  const node = new ThreadNode({
    runtime,
    log: handle.log,
    config: handle.node.ring.config,
    near,
    startThread,
  });
  node.joining!.start();
  return node;
}
