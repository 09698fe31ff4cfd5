/** Writes the replies of requests as the results of their operations arrive. */

import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../../engine/results/result.ts";
import { errorText } from "../resp/error-text.ts";
import type { Call } from "./call.ts";
import type { Plan } from "./plan.ts";
import { writeValue, writeWhole } from "./write-result.ts";

/** The reply is that of one plan, an array of the plans' replies, or some items of an array whose header is written. */
type Form = "one" | "array" | "items";

export class PlanWriter {
  readonly #call: Call;
  /** A string is an error message. */
  readonly #plans: readonly (Plan | string)[];
  readonly #form: Form;
  #hasBegun = false;
  /**
   * The index of the plan whose reply is next, how many of its results have arrived, and those buffered until
   * the rest arrive.
   */
  #at = 0;
  #count = 0;
  #results: Result[] = [];

  constructor(call: Call, plans: readonly (Plan | string)[], form: Form) {
    this.#call = call;
    this.#plans = plans;
    this.#form = form;
  }

  /** The next operation's result, valid during the call. */
  next(result: Result): void {
    this.#begin();
    const { operations, reply } = this.#plans[this.#at] as Plan;
    const { out } = this.#call;
    this.#count++;
    if (reply === "values") {
      if (this.#count === 1) out.array(operations.length);
      writeValue(out, result);
    } else this.#results.push(result);
    if (this.#count === operations.length) this.#finish();
  }

  /**
   * Ends the reply, early if there is an `error`. Output already written can't be taken back, so the error
   * replaces each remaining item.
   */
  end(error: RingcacheError | undefined): void {
    if (error !== undefined && !this.#hasBegun && this.#form !== "items") {
      this.#call.fail(error);
      return;
    }
    this.#begin();
    if (error !== undefined) this.#fill(errorText(error, this.#call.session.isClusterAware));
    this.#call.end();
  }

  #begin(): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    if (this.#form === "array") this.#call.out.array(this.#plans.length);
    this.#skip();
  }

  #finish(): void {
    const { reply, after } = this.#plans[this.#at] as Plan;
    if (reply !== "values") writeWhole(this.#call, (out) => reply(out, this.#results));
    after?.(this.#call, this.#results);
    this.#at++;
    this.#count = 0;
    this.#results = [];
    this.#skip();
  }

  /** Writes the error replies that come next, which need no results. */
  #skip(): void {
    for (let plan = this.#plans[this.#at]; typeof plan === "string"; plan = this.#plans[++this.#at]) {
      this.#call.out.error(plan);
    }
  }

  #fill(text: string): void {
    const { out } = this.#call;
    for (; this.#at < this.#plans.length; this.#at++, this.#count = 0) {
      const plan = this.#plans[this.#at]!;
      const isHalfWritten = typeof plan !== "string" && plan.reply === "values" && this.#count > 0;
      const missing = isHalfWritten ? plan.operations.length - this.#count : 1;
      for (let i = 0; i < missing; i++) out.error(text);
    }
  }
}
