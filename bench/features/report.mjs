/** Ranks and prints the rows of the `features` benchmark. */
import { figure, printColumns, rounded } from "../support/report.mjs";

/**
 * @typedef {{ cpuMs: number, peakBytes: number }} Figures
 *
 * @typedef {object} Row
 * @property {string} name
 * @property {number[]} sizes
 * @property {number} jobGrowth
 * @property {Figures[]} [ours] One per size.
 * @property {Figures[]} [theirs] Those of Redis, if it has an equivalent.
 * @property {number} [stallMs]
 * @property {string} [error] Why the case failed.
 */

/** Growth beyond this multiple of the job's is more than noise. */
const excessGrowthMax = 2;

/** @type {(row: Row) => number} */
const growthOf = ({ ours }) => ours[1].cpuMs / ours[0].cpuMs;
/** @type {(row: Row) => number[]} */
const ratiosOf = ({ ours, theirs = [] }) => theirs.map(({ cpuMs }, i) => ours[i].cpuMs / cpuMs);
/** @type {(row: Row) => number} */
const gapOf = (row) => Math.max(...ratiosOf(row), growthOf(row) / row.jobGrowth);

/** @type {(rows: Row[]) => Row[]} Worst first, without those that failed. */
function ranked(rows) {
  return rows.filter(({ error }) => error === undefined).sort((a, b) => gapOf(b) - gapOf(a));
}

/** @type {(bench: string, rows: Row[]) => void} A line has the size with the worse ratio, or else the larger one. */
export function printJson(bench, rows) {
  for (const row of ranked(rows)) {
    const ratios = ratiosOf(row);
    const at = ratios[0] > ratios[1] ? 0 : 1;
    const line = {
      bench,
      case: row.name,
      unit: "ms",
      value: rounded(row.ours[at].cpuMs),
      baseline: row.theirs ? rounded(row.theirs[at].cpuMs) : null,
      ratio: row.theirs ? rounded(ratios[at]) : null,
      details: {
        size: row.sizes[at],
        growth: rounded(growthOf(row)),
        jobGrowth: row.jobGrowth,
        stallMs: rounded(row.stallMs),
        peakMegabytes: Math.round(row.ours[1].peakBytes / 1e6),
      },
    };
    console.log(JSON.stringify(line));
  }
}

/** @type {(rows: Row[]) => void} */
export function printTable(rows) {
  const pair = (numbers) => numbers.map(figure).join("; ");
  const times = (figures = []) => pair(figures.map(({ cpuMs }) => cpuMs));
  const lines = ranked(rows).map((row) => [
    row.name,
    row.sizes.map((size) => size.toLocaleString("en-US")).join("; "),
    times(row.ours),
    times(row.theirs),
    pair(ratiosOf(row)),
    `${growthOf(row).toFixed(1)} / ${Math.round(row.jobGrowth)}`,
    row.stallMs.toFixed(0),
    (row.ours[1].peakBytes / 1e6).toFixed(0),
    growthOf(row) > excessGrowthMax * row.jobGrowth ? "EXCESS GROWTH" : "",
  ]);
  const head = ["case", "N", "CPU ms", "Redis", "times Redis", "growth / job's", "stall ms", "peak MB", ""];
  printColumns([head, ...lines], [0]);
  for (const { name, error } of rows) if (error !== undefined) console.log(`FAILED ${name}: ${error}`);
}
