/**
 * One node's connection to a {@link SimStore}, as hostile as the interface allows: latency, stale reads, lagging
 * watches, compare-and-sets that are carried out without an answer, or after the answer was given up, and
 * connections that break.
 */

import { RingcacheError } from "../../../src/base/errors.ts";
import type {
  Bucket,
  BucketOptions,
  Coordination,
  CoordinationStatus,
  Presence,
  StoreEndpoint,
} from "../../../src/coordination/coordination.ts";
import { requireBucketName, requireKey } from "../../../src/coordination/names.ts";
import { SimBucket } from "./sim-bucket.ts";
import type { SimNode } from "./sim-runtime.ts";
import type { PresenceResponder, SimStore, StoreClient } from "./sim-store.ts";
import type { SimWatch } from "./sim-watch.ts";

const requestTimeoutMsDefault = 1_000;
/** The maximum time for the store to notice that a client has crashed, or has been cut off. */
const crashNoticeMsMax = 5;
const cutNoticeMsMax = 1_000;
/** The maximum time for a client to notice a dead connection, and to reconnect. */
const noticeMsMax = 1_000;
const reconnectMsMax = 300;
/** The maximum number of consecutive unanswered requests for one key while the store is reachable. */
const unansweredMax = 2;

export class SimCoordination implements Coordination, StoreClient, PresenceResponder {
  readonly name = "NATS";
  readonly location = "simulation";
  readonly watchFailure = "";
  readonly endpoint: StoreEndpoint = { server: "simulation", isOnly: true };
  readonly node: SimNode;
  readonly store: SimStore;
  readonly #requestTimeoutMs: number;
  readonly #listeners = new Set<(status: CoordinationStatus) => void>();
  readonly #watches = new Set<SimWatch>();
  readonly #buckets = new Set<SimBucket>();
  /** The reject function of each pending call. */
  readonly #calls = new Set<(error: RingcacheError) => void>();
  /**
   * Consecutive unanswered requests by key. They are limited, so that a faulty store doesn't act like a dead
   * one.
   */
  readonly #unanswered = new Map<string, number>();
  /** Requests buffered until the client reconnects. */
  #unsent: (() => void)[] = [];
  #status: CoordinationStatus = "connected";
  #cutOff = false;
  /** Whether traffic flows: the client is neither cut off nor still reconnecting. */
  #isLinkUp = true;
  /** Whether the store still has this client's subscription. It can be lost while both are running. */
  #isSubscribed = true;
  /** Incremented on every connection change, which cancels events scheduled for an earlier connection. */
  #connection = 0;

  constructor(node: SimNode, store: SimStore, options: { requestTimeoutMs?: number } = {}) {
    this.node = node;
    this.store = store;
    this.#requestTimeoutMs = options.requestTimeoutMs ?? requestTimeoutMsDefault;
    store.clients.add(this);
    if (store.isStopped) this.serverLost();
    node.onCrash(() => {
      store.clients.delete(this);
      for (const watch of [...this.#watches]) watch.stop();
      for (const bucket of this.#buckets) bucket.release();
      store.sim.schedule(store.random.between(0, crashNoticeMsMax), () => this.#unsubscribe());
    });
  }

  get isSubscribed(): boolean {
    return this.#isSubscribed;
  }

  asked(answer: () => void): void {
    if (this.isLinkUp) this.node.run(answer);
  }

  get status(): CoordinationStatus {
    return this.#status;
  }

  /** Whether something that is sent now gets to the other side. */
  get isLinkUp(): boolean {
    return this.#isLinkUp && this.#status !== "closed";
  }

  get canReachStore(): boolean {
    return this.isLinkUp && this.store.isAvailable;
  }

  async openBucket(name: string, options: BucketOptions = {}): Promise<Bucket> {
    this.#checkOpen();
    requireBucketName(name);
    return this.request(`open ${name}`, () => {
      const bucket = new SimBucket(this, this.store.open(name, options));
      this.#buckets.add(bucket);
      return bucket;
    });
  }

  answerAs(name: string): () => void {
    requireBucketName(name);
    const { responders } = this.store;
    if (this.#status !== "closed") responders.set(name, this);
    return () => {
      if (responders.get(name) === this) responders.delete(name);
    };
  }

  /** Presence uses plain request/reply, which needs no leader and stays fast while writes are slow. */
  seek(name: string, timeoutMs: number): Promise<Presence> {
    requireBucketName(name);
    const { node, store } = this;
    const connection = this.#connection;
    return new Promise((resolve) => {
      node.runtime.after(timeoutMs, () => resolve("unknown"));
      const back = (presence: Presence): void => {
        store.sim.schedule(store.delayMs(), () => {
          if (this.isLinkUp && connection === this.#connection) node.run(() => resolve(presence));
        });
      };
      store.sim.schedule(store.delayMs(), () => {
        if (!this.isLinkUp || store.isStopped) return;
        const there = store.responders.get(name);
        if (there?.isSubscribed !== true) back("absent");
        else store.sim.schedule(store.delayMs(), () => there.asked(() => back("present")));
      });
    });
  }

  async localHost(): Promise<string> {
    return this.node.host;
  }

  onStatus(listener: (status: CoordinationStatus) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async close(): Promise<void> {
    if (this.#status === "closed") return;
    this.store.clients.delete(this);
    this.#setStatus("closed");
    this.#unsubscribe();
    this.#unsent = [];
    for (const fail of [...this.#calls]) fail(closedError());
    for (const watch of [...this.#watches]) watch.end(closedError());
    for (const bucket of this.#buckets) bucket.release();
    await new Promise<void>((resolve) => this.node.runtime.soon(resolve));
  }

  /** This node alone can't reach the store, until {@link reconnect}. */
  cutOff(): void {
    this.#cutOff = true;
    this.store.sim.trace(this.node.host, "cut off from the store");
    this.serverLost();
  }

  reconnect(): void {
    this.#cutOff = false;
    this.store.sim.trace(this.node.host, "may reach the store again");
    this.serverBack();
  }

  serverLost(): void {
    if (this.#status === "closed") return;
    this.#isLinkUp = false;
    // This also cancels a connection attempt in progress.
    const connection = ++this.#connection;
    this.node.after(this.store.random.between(0, noticeMsMax), () => {
      if (connection === this.#connection) this.#setStatus("disconnected");
    });
    const unnoticedMs = this.store.isStopped ? 0 : this.store.random.between(0, cutNoticeMsMax);
    this.store.sim.schedule(unnoticedMs, () => {
      if (connection === this.#connection) this.#isSubscribed = false;
    });
  }

  serverBack(): void {
    if (this.#status === "closed" || this.#cutOff || this.store.isStopped) return;
    const connection = ++this.#connection;
    this.node.after(this.store.random.between(0, reconnectMsMax), () => {
      if (connection !== this.#connection || this.#status === "closed") return;
      this.#isLinkUp = true;
      this.#isSubscribed = true;
      this.#setStatus("connected");
      for (const send of this.#unsent.splice(0)) send();
      for (const bucket of this.#buckets) bucket.checkForWipe();
      for (const watch of this.#watches) watch.reconnected();
    });
  }

  leaderBack(): void {
    for (const bucket of this.#buckets) bucket.checkForWipe();
    for (const watch of this.#watches) watch.kick();
  }

  checkKey(key: string): void {
    this.#checkOpen();
    requireKey(key);
  }

  /** A watch lives until it is stopped, or the client is closed or crashes. */
  addWatch(watch: SimWatch): void {
    this.#watches.add(watch);
    if (this.#status === "closed") watch.end(closedError());
    else watch.start();
  }

  removeWatch(watch: SimWatch): void {
    this.#watches.delete(watch);
  }

  /**
   * Runs `execute` on the store at most once, and resolves with its result unless the response is lost or
   * late.
   */
  request<T>(what: string, execute: () => T): Promise<T> {
    const { store, node } = this;
    return new Promise<T>((resolve, reject) => {
      const fail = (error: RingcacheError): void => {
        if (this.#calls.delete(fail)) reject(error);
      };
      this.#calls.add(fail);
      const name = what.split(" ")[1]!;
      const unanswered = this.#unanswered.get(name) ?? 0;
      const spared = unanswered >= unansweredMax;
      node.runtime.after(this.#requestTimeoutMs, () => {
        if (this.#calls.has(fail)) this.#unanswered.set(name, unanswered + 1);
        fail(
          new RingcacheError("COORDINATION_TIMEOUT", `no answer from the store: ${what}`, {
            outcome: "unknown",
          }),
        );
      });
      const answer = (deliver: () => void): void => {
        if (!spared && store.random.chance(store.faults.lostAnswer)) return;
        store.sim.schedule(store.delayMs(), () => {
          if (!this.isLinkUp) return;
          node.run(() => {
            this.#unanswered.delete(name);
            deliver();
          });
        });
      };
      this.#send(what, spared, () => {
        try {
          const result = execute();
          answer(() => {
            if (this.#calls.delete(fail)) resolve(result);
          });
        } catch (error) {
          if (!(error instanceof RingcacheError)) throw error;
          answer(() => fail(error));
        }
      });
    });
  }

  /** Delivers a request to the store promptly, late or never. */
  #send(what: string, spared: boolean, run: () => void): void {
    const { store } = this;
    const { lostRequest, late, lateMsMax } = store.faults;
    store.sim.schedule(store.delayMs(), () => {
      const isLate = !spared && store.random.chance(late);
      if (!this.isLinkUp) {
        // A client may buffer an unsent request and send it after reconnecting.
        if (isLate || store.random.chance(0.5)) this.#unsent.push(run);
        return;
      }
      if (!spared && store.random.chance(lostRequest)) return;
      const gapMs = store.gapEndsAtMs - store.sim.nowMs;
      if (gapMs > 0) {
        // The new leader may still commit a request that reached the old one.
        if (store.random.chance(0.3)) this.#later(what, gapMs + store.random.between(0, 50), run);
        return;
      }
      if (isLate) this.#later(what, store.random.between(0, lateMsMax), run);
      else run();
    });
  }

  #later(what: string, delayMs: number, run: () => void): void {
    this.store.sim.trace("kv", `late by ${delayMs.toFixed(0)} ms: ${what} of ${this.node.host}`);
    this.store.sim.schedule(delayMs, () => {
      if (this.store.isAvailable) run();
    });
  }

  #unsubscribe(): void {
    const { responders } = this.store;
    for (const [name, one] of responders) if (one === this) responders.delete(name);
  }

  #setStatus(status: CoordinationStatus): void {
    if (this.#status === status || this.#status === "closed") return;
    this.#status = status;
    this.store.sim.trace(this.node.host, `store ${status}`);
    for (const listener of [...this.#listeners]) listener(status);
  }

  #checkOpen(): void {
    if (this.#status === "closed") throw closedError();
  }
}

function closedError(): RingcacheError {
  return new RingcacheError("CLOSED", "The coordination store was closed.");
}
