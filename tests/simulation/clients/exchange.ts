/** Tracks one client request from its invocation until its outcome is recorded. */

import type { Invocation, Pipeline } from "../checks/history.ts";
import type { Step } from "../checks/linearizability.ts";
import type { ClusterNode } from "../cluster.ts";
import type { Clients } from "./clients.ts";
import type { Reply, ReplyHandler } from "./redis-client.ts";
import type { ClientRequest } from "./request-generator.ts";

/** The suffix of error messages whose outcome is unknown. */
const mayHaveHappened = "(it may have been carried out)";

export class Exchange implements ReplyHandler, Invocation {
  readonly client: string;
  readonly ask: ClientRequest;
  readonly invokedAt: number;
  readonly pipeline: Pipeline | undefined;
  node: ClusterNode;
  readonly #clients: Clients;
  readonly #fromMs: number;
  readonly #ended: (exchange: Exchange) => void;
  #replies: Reply[] = [];
  #isOver = false;

  /**
   * `ended` is called when all replies have arrived or are lost. It must call {@link recordOutcome}, or
   * {@link retryOn} to resend.
   */
  constructor(
    clients: Clients,
    client: string,
    ask: ClientRequest,
    node: ClusterNode,
    pipeline: Pipeline | undefined,
    ended: (exchange: Exchange) => void,
  ) {
    this.client = client;
    this.ask = ask;
    this.node = node;
    this.pipeline = pipeline;
    this.invokedAt = clients.moment();
    this.#clients = clients;
    this.#fromMs = clients.cluster.sim.nowMs;
    this.#ended = ended;
    clients.open++;
  }

  /** How long it has taken so far. */
  get takenMs(): number {
    return this.#clients.cluster.sim.nowMs - this.#fromMs;
  }

  /** The first error reply, if any. */
  get error(): string | undefined {
    return this.#replies.find(isError)?.text;
  }

  /**
   * One reply per step. Undefined after an error, or if nothing was executed because a watched key changed.
   */
  get results(): readonly Reply[] | undefined {
    if (this.#replies.length < this.ask.requests.length || this.error !== undefined) return undefined;
    const results = this.ask.repliesOf(this.#replies);
    return results?.some(isError) === true ? undefined : results;
  }

  replied(reply: Reply): void {
    this.#replies.push(reply);
    if (this.#replies.length === this.ask.requests.length) this.#end();
  }

  lost(): void {
    this.#end();
  }

  /** Prepares a retry on `node`. The previous attempt must have had no effect. */
  retryOn(node: ClusterNode): void {
    this.node = node;
    this.#replies = [];
    this.#isOver = false;
  }

  /** Records the outcome in the history. */
  recordOutcome(): void {
    const { history } = this.#clients;
    this.#close();
    if (this.#replies.length < this.ask.requests.length) {
      history.unknown(this);
      return;
    }
    const { error, results } = this;
    if (results !== undefined) {
      history.answered(this, results, this.#clients.moment());
      return;
    }
    const why = error ?? this.ask.repliesOf(this.#replies)?.find(isError)?.text;
    // The transaction aborted because a watched key changed.
    if (why === undefined) return;
    this.#fail(why, why.endsWith(mayHaveHappened) || !history.isAtomic(this.ask));
  }

  /** Records a successful library call. `steps` include their results. */
  completed(steps: readonly Step[]): void {
    this.#isOver = true;
    this.#close();
    this.#clients.history.completed(this, steps, this.#clients.moment());
  }

  failed(why: string, isUnknown: boolean): void {
    this.#isOver = true;
    this.#close();
    this.#fail(why, isUnknown);
  }

  #end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#ended(this);
  }

  #close(): void {
    this.#clients.open--;
    this.#clients.longestWaitMs = Math.max(this.#clients.longestWaitMs, this.takenMs);
  }

  #fail(why: string, isUnknown: boolean): void {
    const { client, ask, node } = this;
    if (isUnknown) this.#clients.history.unknown(this);
    this.#clients.failed({
      client,
      node: node.id,
      partitions: ask.steps.map(({ on }) => this.#clients.keys.partitionOf(on)),
      what: ask.steps.map(({ kind, on }) => `${kind} ${on}`).join(", "),
      why,
      fromMs: this.#fromMs,
      untilMs: this.#fromMs + this.takenMs,
    });
  }
}

function isError({ type }: Reply): boolean {
  return type === "-";
}
