/**
 * Vendure (TypeORM) and Payload (Drizzle) from npm, with and without the query cache. Ratios are with over without.
 *
 * Each side has two workers and its own PostgreSQL server with the same data, so the baseline has no triggers. The only
 * difference is `--import ringcache/postgres/register`. Both sides get the same requests, in alternating rounds. A
 * round is therefore a number of requests, which only approximates `--seconds`. An error fails the run, and so does a
 * response that differs between the sides in a scenario without writes.
 *
 * `--only` matches an application and a scenario, as in "Payload, repeated reads", or a case that needs neither
 * application: "unlisted writes", "sessions", "write catch-up" and "background cost".
 * The first run installs and seeds the applications in `.artefacts/bench-vendure` and `.artefacts/bench-payload`.
 */
import { measureBackgroundCost, measureCatchUp } from "./applications/catch-up.mjs";
import { payload } from "./applications/payload-requests.mjs";
import { measureApplication } from "./applications/scenarios.mjs";
import { measureSmallServers } from "./applications/small-servers.mjs";
import { vendure } from "./applications/vendure-requests.mjs";

/** @typedef {{ rounds: number, seconds: number, warmUpSeconds: number, only: RegExp, printsStatements: boolean }} Plan */

/** @param {Plan} plan */
export async function run(plan) {
  return [
    // First, because too few hits on a busy machine fail the run.
    ...(await measureBackgroundCost(plan)),
    ...(await measureApplication(vendure, plan)),
    ...(await measureApplication(payload, plan)),
    ...(await measureSmallServers(plan)),
    ...(await measureCatchUp(plan)),
  ];
}
