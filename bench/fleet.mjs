/**
 * `sharedCache` with default settings in a fleet of application processes, against ioredis with auto-pipelining
 * and a Redis with one replica. Ratios are the baseline's over the subject's, so above 1 is better; only the idle
 * cases are compared with upper bounds.
 *
 * Load. Each process calls `getOrSet` 500 times a second (250 with 16 processes) at exponentially distributed
 * intervals, without waiting for earlier calls. There are 20,000 JSON objects of 300 bytes, chosen with Zipf
 * exponent 1. None expires, so a miss fails the run. "Keys read once or twice" are chosen uniformly, with `get` and
 * 40% `set`. "32 in flight" runs as fast as possible, with 1% writes.
 *
 * CPU time is that of all threads of all applications and servers (NATS, or Redis and its replica), less that of
 * the same load without a cache in the same round.
 *
 * Latency runs from a call to its completion. "Busy" blocks each event loop for 20 ms at a time, 30% of the time,
 * with random pauses. It blocks with `Atomics.wait`, because spinning would saturate a machine that has fewer cores
 * than processes. A round has only 40 writes a second at 1%, so write latencies need a higher `--seconds`.
 *
 * Warm-up is the same for every subject. One process stores all keys. Then each process, with 32 calls in flight
 * and the workload's share of writes, visits every key once and makes 10,000 calls of the workload. It runs the
 * workload for 3 s at four times its rate. Finally, each measurement runs once for half its duration and is
 * discarded. Scenarios without a target get half the rounds.
 *
 * Where the time goes: stderr shows the CPU time of main threads, other threads and servers, before the
 * subtraction. With `BENCH_PROFILE=FOLDER`, one application also writes a profile of each of its threads, which
 * is named after the scenario and starts after the fast part of the warm-up.
 */
import { measureCalls } from "./fleet/calls.mjs";
import { measureIdle } from "./fleet/idle.mjs";
import { measureMembership } from "./fleet/membership.mjs";

/** @param {import("./cluster.mjs").Plan} plan */
export async function run(plan) {
  return [...(await measureCalls(plan)), ...(await measureMembership(plan)), ...(await measureIdle(plan))];
}
