/**
 * The RSS of Vendure and Payload with and without the query cache. Ratios are with over without.
 *
 * Each round starts one worker per side, and sends it the Zipf reads of `applications` with 10% writes, eight at a time,
 * for two minutes. The load doesn't alternate between the sides, because V8 shrinks an idle heap. RSS follows the cycle
 * of full garbage collections, so the figures are its mean in the second minute and its highest sample.
 *
 * `--only` matches an application's name.
 */
import { deploy, withCleanup } from "./applications/deployment.mjs";
import { install, restore } from "./applications/install.mjs";
import { payload } from "./applications/payload-requests.mjs";
import { subjectOf } from "./applications/scenarios.mjs";
import { vendure } from "./applications/vendure-requests.mjs";
import { compare, sum } from "./support/compare.mjs";
import { say } from "./support/progress.mjs";

/** @typedef {import("./applications/scenarios.mjs").Application} Application */

const loadMs = 120_000;
const figures = { mean: "mean RSS", peak: "peak RSS" };

/** @type {(application: Application, isAttached: boolean) => Promise<Record<keyof typeof figures, number>>} */
async function measureSide(application, isAttached) {
  const { name, reads, logIn } = application;
  const { program, dump } = await install(name.toLowerCase());
  const seed = (postgres) => restore(postgres, dump);
  const scenario = { read: (i, zipfId) => reads[i % reads.length](zipfId), writeEvery: 10, inFlight: 8 };
  return withCleanup(async (defer) => {
    const side = await deploy({ program, count: 1, seed, isAttached }, defer);
    const authorization = await logIn(side.workers[0].port);
    const subject = subjectOf(application, scenario, { ...side, authorization });
    say(`Loading ${name} ${isAttached ? "with" : "without"} the query cache ...`);
    const startMs = performance.now();
    const secondMinute = [];
    let peak = 0;
    while (performance.now() - startMs < loadMs) {
      const { rssMegabytes } = await subject.run(1);
      peak = Math.max(peak, rssMegabytes);
      if (performance.now() - startMs > loadMs / 2) secondMinute.push(rssMegabytes);
    }
    return { mean: sum(secondMinute) / secondMinute.length, peak };
  });
}

/** @param {import("./applications.mjs").Plan} plan */
export async function run({ rounds, only }) {
  const comparisons = [];
  for (const application of [vendure, payload].filter(({ name }) => only.test(name))) {
    const [subject, baseline] = [[], []];
    for (let round = 0; round < rounds; round++) {
      subject.push(await measureSide(application, true));
      baseline.push(await measureSide(application, false));
    }
    for (const [field, label] of Object.entries(figures))
      comparisons.push(
        compare({ name: `${application.name}: ${label}`, unit: "MB", field, subject, baseline }),
      );
  }
  return comparisons;
}
