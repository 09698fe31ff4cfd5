/** Which user sends the next request of the web benchmark, and with which rate-limit counter. `../web.mjs` describes both. */
import { randomNumbers } from "../support/eviction-workloads.mjs";
import { limit, perSecond, windowSeconds } from "./workload.mjs";

/**
 * @typedef {"warm-up" | "throughput" | "paced"} Stage
 *
 * @typedef {object} Audience
 * @property {number} userCount
 * @property {(stage: Stage) => { user: number, counter: string }} next
 */

/** @type {Stage[]} */
const stages = ["warm-up", "throughput", "paced"];
const requestsPerVisit = 10;
const visitSeconds = 60;
const random = randomNumbers(0xc2b2ae35);

/**
 * Any of `count` users, with equal probability. With several `groups`, each stage has users of its own.
 *
 * @type {(count: number, groups: number) => Audience}
 */
function uniform(count, groups) {
  // The phase keeps the users from changing their counters together.
  const users = Array.from({ length: count * groups }, () => ({ phase: random(), requests: 0 }));
  return {
    userCount: users.length,
    next(stage) {
      const user = (stages.indexOf(stage) % groups) * count + Math.floor(random() * count);
      // A paced window has its first request, and those that follow within it.
      const perCounter = stage === "paced" ? 1 + (perSecond * windowSeconds) / count : limit / 2;
      const state = users[user];
      return { user, counter: `${perCounter}-${Math.floor(state.phase + state.requests++ / perCounter)}` };
    },
  };
}

/** @type {(userCount: number) => Audience} */
function visits(userCount) {
  let arrivals = (perSecond * visitSeconds) / requestsPerVisit;
  const visitors = Array.from({ length: arrivals }, (_, user) => ({
    user,
    requests: user % requestsPerVisit,
  }));
  return {
    userCount,
    next() {
      const at = Math.floor(random() * visitors.length);
      const { user } = visitors[at];
      if (user >= userCount)
        throw new Error(`the run needs more than ${userCount} visitors: lower --seconds or --warm-up`);
      if (++visitors[at].requests === requestsPerVisit) visitors[at] = { user: arrivals++, requests: 0 };
      return { user, counter: "visit" };
    },
  };
}

export const audiences = {
  "100 users": () => uniform(100, 1),
  visits: () => visits(15_000),
  "10,000 users": () => uniform(10_000, stages.length),
};
