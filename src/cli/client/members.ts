/** Asks the cluster for reports through whichever member answers: the one that was named, or those it has told of. */
import { mergeWarnings } from "../../cache/reports/cluster-warnings.ts";
import type { Samples, StatusReport } from "../../cache/reports/report.ts";
import { CommandError } from "../args/command-error.ts";
import { shownUrl } from "../args/values.ts";
import { ask, type ClientContext, UnreachableError } from "./client.ts";

/** How long one of several members may take, so that the next one is asked in time. */
const answerMsMax = 2_000;
/** How many silent members are asked in one go. */
const triesMax = 8;

export class Members {
  readonly #context: Pick<ClientContext, "values" | "runtime">;
  /** Whom to ask, in this order: who answered last, those that the members tell of, who was silent when asked last. */
  #candidates: string[];
  /** What the first one said: at an address of before something else may answer by now. */
  #platform: string | undefined;

  constructor(context: Pick<ClientContext, "values" | "runtime">) {
    this.#context = context;
    this.#candidates = [context.values.url];
  }

  /** Who answered last, or is asked first. */
  get url(): string {
    return this.#candidates[0]!;
  }

  /**
   * What `GET /status` answers at the member that answered last, or, if it is silent, at another one; within `leftMs`.
   * Throws an {@link UnreachableError} if nobody answers, and a {@link CommandError} if it is no node that does.
   */
  async status(leftMs: number): Promise<StatusReport> {
    const { runtime } = this.#context;
    const untilMs = runtime.monotonicMs() + leftMs;
    const eachMsMax = this.#candidates.length === 1 ? leftMs : answerMsMax;
    let first: unknown;
    for (const url of this.#candidates.slice(0, triesMax)) {
      const timeoutMs = Math.min(untilMs - runtime.monotonicMs(), eachMsMax);
      if (timeoutMs <= 0) break;
      try {
        const report = await this.#statusAt(url, timeoutMs);
        this.#learn(url, report);
        return report;
      } catch (error) {
        if (!(error instanceof CommandError)) throw error;
        first ??= error;
        // Next time those are asked first that weren't now.
        this.#candidates = [...this.#candidates.filter((other) => other !== url), url];
      }
    }
    throw (
      first ??
      new UnreachableError(`No answer from ${shownUrl(this.url)} within ${Math.ceil(leftMs)}ms.`, true)
    );
  }

  async #statusAt(url: string, timeoutMs: number): Promise<StatusReport> {
    const { body } = await ask(this.#context, "GET", "/status", { url, timeoutMs });
    if (!Array.isArray(body.members))
      throw new CommandError(`The server at ${shownUrl(url)} is not a ringcache node.`, 1);
    const report = body as unknown as StatusReport;
    this.#platform ??= report.platform;
    if (report.platform !== this.#platform) {
      throw new CommandError(
        `The node at ${shownUrl(url)} belongs to cluster "${report.platform}", not "${this.#platform}".`,
        1,
      );
    }
    return report;
  }

  /** The status with the warnings of all nodes, and the samples; within twice `leftMs`. */
  async look(leftMs: number): Promise<{ report: StatusReport; samples: Samples }> {
    const report = await this.status(leftMs);
    const [samples, collected] = await Promise.all([this.samples(leftMs), this.#warnings(leftMs)]);
    const warnings = collected ?? warningsOfSamples(report, samples);
    return { report: { ...report, warnings }, samples };
  }

  /** Undefined if the member is older than 0.4.0, or doesn't answer. */
  async #warnings(timeoutMs: number): Promise<readonly string[] | undefined> {
    try {
      const { body } = await ask(this.#context, "GET", "/warnings", { url: this.url, timeoutMs });
      return Array.isArray(body.warnings) ? body.warnings : undefined;
    } catch (error) {
      if (error instanceof CommandError) return undefined;
      throw error;
    }
  }

  /** What all nodes measure of themselves, as the member knows it that answered last; empty if it can't tell. */
  async samples(timeoutMs: number): Promise<Samples> {
    try {
      const { body } = await ask(this.#context, "GET", "/cluster", { url: this.url, timeoutMs });
      // Without a prototype, whose fields would pass for samples of nodes with their names.
      return Object.assign(Object.create(null), body.samples) as Samples;
    } catch (error) {
      if (error instanceof CommandError) return {};
      throw error;
    }
  }

  /** Who was asked at first is never forgotten: it may be back. */
  #learn(url: string, { members }: StatusReport): void {
    // All nodes of a cluster speak TLS, or none does.
    const { protocol } = new URL(url);
    const living = members
      .filter(({ dead, http }) => dead === "" && http !== "")
      .map(({ http }) => `${protocol}//${http}`);
    const known = new Set([...living, this.#context.values.url]);
    const asBefore = this.#candidates.filter((other) => known.has(other));
    this.#candidates = [...new Set([url, ...asBefore, ...known])];
  }
}

/** Without `GET /warnings`, the samples are the only source for other members. */
function warningsOfSamples({ members, warnings }: StatusReport, samples: Samples): string[] {
  const unknown = members.filter(({ id }) => samples[id] === undefined).map(({ id }) => id);
  const merged = mergeWarnings(new Map(Object.entries(samples)));
  return [
    ...(unknown.length > 0 ? [`no report from ${unknown.join(", ")}`] : []),
    ...warnings.filter((own) => !merged.some((warning) => warning.endsWith(own))),
    ...merged,
  ];
}
