/** Moving windows of limits, which flask-limiter and slowapi use: a list of when requests came, the latest first. Numbers are lines of the texts. */
import { Type } from "../../../storage/extension.ts";
import { Span, spanOf } from "../../../storage/span.ts";
import { Members } from "../../keyspace/packed.ts";
import { listPush, listRange, listTrim } from "../types/lists.ts";
import { type Native, type Script, ScriptError } from "./script.ts";

/** Of what one request counts for. */
const amountMax = 4_096;

function momentsIn(script: Script, first: number, last: number, line: number): number[] {
  const all = new Members(Type.list, script.call(line, listRange, { numbers: [first, last] }) as Span);
  const moments: number[] = [];
  while (all.next()) {
    const text = new Span().of(all.bytes, all.nameFrom, all.nameTo).latin1.trim();
    const moment = text === "" ? Number.NaN : Number(text);
    if (Number.isNaN(moment)) {
      throw new ScriptError(`ERR user_script:${line}: attempt to compare number with nil`, line);
    }
    moments.push(moment);
  }
  return moments;
}

/** Lets a request in if there is room for it. `line`: of the first LPUSH; `expiryLine`: of EXPIRE. */
export const acquire =
  (line: number, expiryLine: number): Native =>
  (script) => {
    const now = script.operand(0, 1);
    const limit = script.whole(1, 2);
    const windowS = script.whole(2, 3);
    const amount = script.whole(3, 4);
    if (amount > limit) return null;
    const [before] = momentsIn(script, limit - amount, limit - amount, 10);
    if (before !== undefined && before >= now - windowS) return null;
    if (amount > amountMax)
      throw new ScriptError(`ERR OPERATION_TOO_LARGE the cost of a request exceeds ${amountMax}`, line);
    const moment = spanOf(Buffer.from(String(now)));
    script.call(line, listPush, { values: new Array<Span>(Math.max(amount, 0)).fill(moment) });
    script.call(expiryLine - 1, listTrim, { numbers: [0, limit - 1] });
    script.pexpire(String(windowS), expiryLine, 1_000);
    return 1;
  };

/** As Lua writes a number. */
function textOf(moment: number): Span {
  return spanOf(Buffer.from(String(Number(moment.toPrecision(14)))));
}

/** When the first request came that still counts, and how many have come since. */
export const count: Native = (script) => {
  const since = script.operand(0, 2);
  let [low, high] = [0, script.whole(1, 1) - 1];
  let oldest: number | undefined;
  while (low <= high) {
    const middle = Math.floor((low + high) / 2);
    const [moment] = momentsIn(script, middle, middle, 11);
    if (moment !== undefined && moment >= since) {
      oldest = moment;
      low = middle + 1;
    } else high = middle - 1;
  }
  return oldest === undefined ? null : [textOf(oldest), low];
};

/** The same up to limits 4, which looks at one after the other; up to 3 the moment is a whole number. */
export const countEach =
  (isWhole: boolean): Native =>
  (script) => {
    const since = script.operand(0, 2);
    const moments = momentsIn(script, 0, script.whole(1, 1), 1);
    const end = moments.findIndex((moment) => moment < since);
    const counted = end < 0 ? moments : moments.slice(0, end);
    if (counted.length === 0) return isWhole ? [] : null;
    const oldest = counted.reduce((a, b) => Math.min(a, b));
    return [isWhole ? Math.trunc(oldest) : textOf(oldest), counted.length];
  };
