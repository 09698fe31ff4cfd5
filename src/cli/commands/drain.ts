import { counted } from "../../base/counted.ts";
import { keepAlive, sleep } from "../../base/runtime.ts";
import type { StatusReport } from "../../reports/report.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult, requestJson, UnreachableError } from "../client/client.ts";
import { Members } from "../client/members.ts";
import { formatDuration, Progress } from "../terminal/progress.ts";

const pollMs = 200;
/** Timeout for getting a status report from any member. */
const statusTimeoutMs = 10_000;
/** Timeout of one long poll for the end of the drain. The node closes a request that waits for two minutes. */
const waitMsMax = 60_000;
/** How long to wait for the node's final response once it has left. The node sends it before leaving. */
const outcomeWaitMs = 1_000;

/** The response to `POST /drain`. */
interface Accepted {
  readonly node: string;
  readonly partitions: number;
  readonly backups: number;
}

/** Whether the node reported a complete handover. `unknown` if it exited without a final response. */
type DrainOutcome = "drained" | "cut-short" | "unknown";

/** `ringcache drain`: exits with code 0 once the node has handed everything over and left. */
export async function drain(context: ClientContext): Promise<number> {
  const release = keepAlive();
  const operation = new Drain(context);
  try {
    return await operation.run();
  } finally {
    operation.end();
    release();
  }
}

class Drain {
  readonly #context: ClientContext;
  readonly #members: Members;
  readonly #progress: Progress;
  readonly #fromMs: number;
  #node = "";
  /** The number of partitions and replicas to hand over, at the start and at the last poll. */
  #total = 0;
  #left = 0;
  #isFinished = false;

  constructor(context: ClientContext) {
    const { runtime, terminal } = context;
    this.#context = context;
    this.#members = new Members(context);
    this.#progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
    this.#fromMs = runtime.monotonicMs();
  }

  get #elapsedMs(): number {
    return this.#context.runtime.monotonicMs() - this.#fromMs;
  }

  async run(): Promise<number> {
    const { values, runtime } = this.#context;
    // Get the member list first: the node may be gone by the time its drain response has been read.
    const first = await this.#members.status(values.timeout);
    const isAlone = first.members.filter(({ dead, leaving }) => dead === "" && !leaving).length <= 1;
    const { body } = await requestJson(this.#context, "POST", "/drain", { accepted: [202] });
    const { node, partitions, backups } = body as unknown as Accepted;
    this.#node = node;
    this.#total = partitions + backups;
    const pendingOutcome = this.#awaitOutcome();
    await this.#waitUntilLeft(memberOf(first, node)?.peer);
    const outcome = await Promise.race([
      pendingOutcome,
      sleep(runtime, outcomeWaitMs).then((): DrainOutcome => "unknown"),
    ]);
    this.#progress.clear();
    if (first.clients?.some(({ id }) => id === node) === true) {
      await printResult(
        this.#context,
        { node, left: true },
        `${node} has left: it was a client and held no data.\n`,
      );
      return 0;
    }
    if (!isAlone) this.#check(outcome);
    const what = isAlone
      ? `it was the last node, so its entries are ${memberOf(first, node)?.disk ? "on its disk only" : "gone"}`
      : `${held(this.#total)} handed over in ${formatDuration(this.#elapsedMs)}`;
    const handedOver = isAlone ? 0 : this.#total;
    await printResult(
      this.#context,
      { node, left: true, handed_over: handedOver },
      `${node} has left: ${what}.\n`,
    );
    const remaining = first.members.filter(({ id, dead, leaving }) => id !== node && dead === "" && !leaving);
    if (remaining.length > 0 && remaining.length <= first.backups) {
      const why = `the remaining nodes are too few for --backups ${first.backups}`;
      await this.#context.err(`ringcache: warning: replicas are missing, because ${why}.\n`);
    }
    return 0;
  }

  end(): void {
    this.#isFinished = true;
    this.#progress.clear();
  }

  /** Throws unless the node handed everything over. */
  #check(outcome: DrainOutcome): void {
    if (outcome === "drained" || (outcome === "unknown" && this.#left === 0)) return;
    throw new CommandError(
      outcome === "cut-short"
        ? `${this.#node} has left, but its --drain-timeout expired or it lost the coordination store before everything was handed over: ${held(this.#left)} left.`
        : `${this.#node} exited before completing the handover: ${held(this.#left)} left at its last report.`,
      1,
    );
  }

  /** Resolves when the node is no longer a member, or no member responds. */
  async #waitUntilLeft(peer: string | undefined): Promise<void> {
    const { values, runtime } = this.#context;
    this.#left = this.#total;
    for (;;) {
      const report = await this.#fetchStatus();
      const self = report && memberOf(report, this.#node);
      // A different peer address means a new process, and a dead node hands nothing over.
      if (self === undefined || self.peer !== peer || self.dead !== "") return;
      this.#left = self.partitions + self.backups;
      const done = Math.max(this.#total - this.#left, 0);
      this.#progress.step({ done, total: this.#total, text: "partitions and replicas handed over" });
      if (this.#elapsedMs >= values.timeout) {
        const time = formatDuration(values.timeout);
        throw new CommandError(
          `${this.#node} has not left within ${time}: ${held(this.#left)} left to hand over. The drain continues in the background.`,
          1,
        );
      }
      await sleep(runtime, pollMs);
    }
  }

  /** Returns undefined if no member responds. */
  async #fetchStatus(): Promise<StatusReport | undefined> {
    try {
      return await this.#members.status(statusTimeoutMs);
    } catch (error) {
      if (error instanceof CommandError) return undefined;
      throw error;
    }
  }

  async #awaitOutcome(): Promise<DrainOutcome> {
    while (!this.#isFinished) {
      try {
        const { body } = await requestJson(this.#context, "POST", "/drain?wait=true", {
          timeoutMs: waitMsMax,
        });
        return body.drained === true ? "drained" : "cut-short";
      } catch (error) {
        if (!(error instanceof CommandError)) throw error;
        if (!(error instanceof UnreachableError) || !error.timedOut) break;
      }
    }
    return "unknown";
  }
}

function memberOf(report: StatusReport, node: string): StatusReport["members"][number] | undefined {
  return report.members.find(({ id }) => id === node);
}

function held(count: number): string {
  return counted(count, "partition or replica", "partitions and replicas");
}
