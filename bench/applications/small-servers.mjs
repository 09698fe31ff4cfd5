/** Servers that do little else than their statements, and write in every request, so that nothing hides the flag's costs. */
import { deploy, withCleanup } from "./deployment.mjs";
import { itemCount } from "./install.mjs";
import { measureScenario } from "./scenarios.mjs";

/** Each worker needs about 5,000 requests before V8 has compiled the code of a statement. */
const warmUps = 10;
const application = { name: "node:http", perSecond: 1_500 };

/** @type {(import("./scenarios.mjs").Scenario & { program: string, count: number, usesNats: boolean })[]} */
const scenarios = [
  {
    name: "unlisted writes",
    program: "events-application.mjs",
    count: 8,
    usesNats: true,
    read: (_, zipfId) => ({ path: `/${zipfId}` }),
    inFlight: 8,
    warmUps,
    targets: { perSecond: 0.85, messages: null },
  },
  {
    name: "sessions",
    program: "sessions-application.mjs",
    count: 4,
    usesNats: false,
    read: (i, zipfId) => ({ path: `/${zipfId}/${1 + ((Math.imul(i * i, 0x9e3779b1) >>> 8) % itemCount)}` }),
    inFlight: 8,
    warmUps,
    targets: { perCpuSecondInAll: 1, perSecond: null, messages: null },
  },
];

const tables = `
  CREATE TABLE items (id int PRIMARY KEY, name text, stock int);
  INSERT INTO items SELECT id, 'Item ' || id, 100 FROM generate_series(1, ${itemCount}) id;
  CREATE TABLE events (id bigserial PRIMARY KEY, item_id int, created_at timestamptz DEFAULT now());
  CREATE TABLE sessions (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL);
  CREATE INDEX ON sessions (expire);
  INSERT INTO sessions SELECT id, json_build_object('user', id), now() + interval '1 day' FROM generate_series(1, ${itemCount}) id`;

/** @param {import("../applications.mjs").Plan} plan */
export async function measureSmallServers(plan) {
  const seed = (postgres) => postgres.sql(`SET ROLE app; ${tables}; RESET ROLE; ANALYZE`);
  const comparisons = [];
  for (const scenario of scenarios.filter(({ name }) => plan.only.test(`${application.name}, ${name}`)))
    await withCleanup(async (defer) => {
      const { program, count, usesNats } = scenario;
      const start = (isAttached) => deploy({ program, count, usesNats, seed, isAttached }, defer);
      const sides = { attached: await start(true), plain: await start(false) };
      comparisons.push(...(await measureScenario(application, scenario, sides, plan)));
    });
  return comparisons;
}
