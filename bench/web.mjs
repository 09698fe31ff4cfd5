/**
 * Whole requests to an application built from the recipes, on `sharedCache` with default settings and on a Redis with
 * one replica. Above 1, a ratio favours ringcache; only the small cases at the end compare it with itself.
 *
 * Load. Logged-in users send 100 requests a second in total over HTTP, at exponentially distributed intervals, each to a
 * random worker. A request has a session, a rate limit of 1,000 a minute and five cached queries: two in sequence, then
 * three at once. There are 2,000 rows of 300 bytes, each with a tag of its own, chosen with Zipf exponent 1. One request
 * in 50 also invalidates a tag, chosen in the same way. An error, a 429 or a wrong response fails the run.
 *
 * Users. Each request comes from any of 100 users, or of 10,000, or from one of 600 current visitors. A visitor leaves after
 * ten requests, which take a minute on average, and a new one arrives. Visitors and the 10,000 have logged in over a minute
 * earlier, so their sessions are due for renewal. The warm-up and both measurements each get another 10,000.
 *
 * Rate limits. A visit has one counter. Other users get a new one after as many requests as a window holds at 100 requests
 * a second, because a measurement is shorter than a window. With 32 requests in flight, they get one every 500 requests,
 * so none is denied. These rules apply to all stores. Redis's limit is exact.
 *
 * CPU time is that of all threads of all workers and servers (NATS, or Redis and its replica), without the load
 * generator. "Net CPU" and "RSS added" subtract the same application without a cache, which keeps its session library
 * and is measured once, with 100 users.
 *
 * One store is under load at a time, in new processes for each round. Each gets the same requests: the logins and any pause, every
 * row twice at every worker, and `--warm-up` requests per worker. Throughput is then measured over 600 requests for each of
 * `--seconds`. Another 2,000 requests and 30 s of the paced load precede the measurement of CPU time and latency, over at
 * least 100 requests for each of `--seconds`. Redis spends its pause idle while earlier runs are measured.
 *
 * Delay. With `--delay`, the benchmark runs in a network namespace of its own. After the measurement on loopback, the same
 * processes get the paced load again, while routing rules send their packets through a relay that adds 0.3 to 0.5 ms per round
 * trip. That covers every link except the load generator's: to Redis and its replica, between workers, and to NATS. The run
 * fails if a connection bypasses the relay. "Delayed echo" is the round trip of one byte meanwhile, under each store's
 * load, and "loopback echo" is that during the paced warm-up. The relay shares the cores, but no CPU time includes it.
 *
 * The `near hits`, `tags` and `invalidateTag` cases run only if `--only` selects them.
 *
 * stderr shows each store's own figures, also if `--stores` leaves nothing to compare. With `BENCH_PROFILE=FOLDER`, one
 * worker writes a profile of each of its threads during the paced load.
 */
import { enterNamespace } from "./web/delay.mjs";
import { measureNearHits } from "./web/near-hits.mjs";
import { measureRemovals } from "./web/removals.mjs";
import { measureRequests } from "./web/requests.mjs";
import { measureTags } from "./web/tags.mjs";

/**
 * @typedef {object} Plan
 * @property {number} rounds
 * @property {number} seconds
 * @property {RegExp} only Selects rows.
 * @property {RegExp} brief Selects the rows that get one round and no delay.
 * @property {RegExp} stores
 * @property {boolean} delay
 * @property {number} warmUpRequests Per worker.
 * @property {string} release The folder of the build to measure.
 */

/** @param {Plan} plan */
export async function run(plan) {
  if (plan.delay) enterNamespace();
  const requests = await measureRequests(plan);
  if (plan.only.test("")) return requests;
  return [
    ...requests,
    ...(await measureNearHits(plan)),
    ...(await measureTags(plan)),
    ...(await measureRemovals(plan)),
  ];
}
