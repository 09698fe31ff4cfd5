/** Eight workers whose requests each read a row of a watched table, and insert into a table that isn't watched. */
import { deploy, withCleanup } from "./deployment.mjs";
import { itemCount } from "./install.mjs";
import { measureScenario } from "./scenarios.mjs";

const application = { name: "node:http", perSecond: 1_500 };

/** @type {import("./scenarios.mjs").Scenario} */
const scenario = {
  name: "unlisted writes",
  read: (_, zipfId) => ({ path: `/${zipfId}` }),
  inFlight: 8,
  targets: { perSecond: 0.95, messages: null },
};

const tables = `
  CREATE TABLE items (id int PRIMARY KEY, name text, stock int);
  INSERT INTO items SELECT id, 'Item ' || id, 100 FROM generate_series(1, ${itemCount}) id;
  CREATE TABLE events (id bigserial PRIMARY KEY, item_id int, created_at timestamptz DEFAULT now())`;

/** @param {import("../applications.mjs").Plan} plan */
export async function measureUnlistedWrites(plan) {
  if (!plan.only.test(`${application.name}, ${scenario.name}`)) return [];
  const seed = (postgres) => postgres.sql(`SET ROLE app; ${tables}; RESET ROLE; ANALYZE`);
  return withCleanup(async (defer) => {
    const start = (isAttached) =>
      deploy({ program: "events-application.mjs", count: 8, seed, isAttached }, defer);
    return measureScenario(
      application,
      scenario,
      { attached: await start(true), plain: await start(false) },
      plan,
    );
  });
}
