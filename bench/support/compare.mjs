/**
 * Measures several subjects in alternating rounds, so that a temporary slowdown of the machine affects all of
 * them. Each ratio compares measurements from the same round.
 */
import { step } from "./progress.mjs";

/**
 * `subjects`: by name, `{ run(seconds), servers, processes }`. `run` resolves with `{ operations, perSecond }`;
 * `servers` are the processes whose CPU time counts as the server's, `processes` all that take part. Resolves with
 * one list per subject, one measurement a round: `{ perSecond, serverCpuMicros, cpuMicros }`, CPU time per operation.
 * If a subject has `countMessages()`, its measurements also have `messages` per operation. Other fields of
 * the result of `run` are copied to the measurement. A subject's `before(seconds)` precedes each run, and is not measured.
 */
export async function measure(subjects, { rounds, seconds, warmUpSeconds, countsAllocations = false }) {
  const names = Object.keys(subjects);
  const results = Object.fromEntries(names.map((name) => [name, []]));
  let done = 0;
  const next = (what) => step(done++, names.length * (rounds + 1), `measurements, now ${what}`);
  for (const name of names) {
    next(`${name}, warming up`);
    await subjects[name].before?.(warmUpSeconds);
    await subjects[name].run(warmUpSeconds);
  }
  for (let round = 0; round < rounds; round++) {
    // Reverse the order every other round, so that no subject always runs first.
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      next(name);
      await subjects[name].before?.(seconds);
      results[name].push(await measureOnce(subjects[name], seconds, countsAllocations));
    }
  }
  return results;
}

/** One round of {@link measure} for one subject. */
export async function measureOnce({ run, servers, processes, countMessages }, seconds, countsAllocations) {
  const workers = countsAllocations ? processes.filter((process) => "call" in process) : [];
  await Promise.all(workers.map((worker) => worker.call("watchAllocations")));
  const messagesBefore = await countMessages?.();
  const before = await cpuOf(processes);
  const { operations, ...figures } = await run(seconds);
  const after = await cpuOf(processes);
  const used = (process) => (after.get(process) - before.get(process)) / operations;
  const allocatedBytes =
    sum(await Promise.all(workers.map((worker) => worker.call("takeAllocatedBytes")))) / operations;
  const serverCpuMicros = sum(servers.map(used));
  return {
    ...figures,
    serverCpuMicros,
    perCpuSecond: 1e6 / serverCpuMicros,
    cpuMicros: sum(processes.map(used)),
    allocatedBytes,
    messages: countMessages && ((await countMessages()) - messagesBefore) / operations,
  };
}

async function cpuOf(processes) {
  return new Map(await Promise.all(processes.map(async (process) => [process, await process.cpuMicros()])));
}

export function sum(numbers) {
  return numbers.reduce((total, number) => total + number, 0);
}

export function median(numbers) {
  const sorted = [...numbers].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
}

/** The value below which the given share of the numbers lies. */
export function percentile(numbers, share) {
  const sorted = Float64Array.from(numbers).sort();
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
}

/**
 * Compares a subject with a baseline. `ratio` is the median of the per-round ratios, and `ratioMin` and
 * `ratioMax` are their range. `target` is a lower bound, or an upper bound with `atMost`. Without a target,
 * `reached` is null. With `inverse`, ratios are the baseline's over the subject's, so that a lower cost gives a
 * higher ratio.
 */
export function compare({
  name,
  unit,
  field,
  subject,
  baseline,
  target = null,
  atMost = false,
  inverse = false,
}) {
  const [dividends, divisors] = inverse ? [baseline, subject] : [subject, baseline];
  const ratios = dividends.map((measured, round) => measured[field] / divisors[round][field]);
  const ratio = median(ratios);
  return {
    case: name,
    unit,
    value: median(subject.map((measured) => measured[field])),
    baseline: median(baseline.map((measured) => measured[field])),
    ratio,
    ratioMin: Math.min(...ratios),
    ratioMax: Math.max(...ratios),
    target,
    atMost,
    reached: target === null ? null : atMost ? ratio <= target : ratio >= target,
  };
}

/**
 * Compares a value with an upper bound. In the result, `baseline` is the bound and `reached` means that the
 * ratio is at most 1.
 */
export function compareToBound({ name, unit, value, bound }) {
  const ratio = value / bound;
  const range = { ratioMin: ratio, ratioMax: ratio };
  return {
    case: name,
    unit,
    value,
    baseline: bound,
    ratio,
    ...range,
    target: 1,
    atMost: true,
    reached: ratio <= 1,
  };
}
