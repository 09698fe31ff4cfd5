/** The recipes whose packages are not development dependencies. */
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { recipe } from "../../support/recipes.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { driver, type RecipeProcess, twoProcessesIn } from "./recipe-process.ts";

let tools: string;
beforeAll(() => {
  tools = installDevelopmentTools("third-party-recipes");
}, 600_000);

test("an ORM row has the same types on a miss, on a hit, in the near cache and in another process", async () => {
  const processes = await twoProcessesIn(projectWith(tools, { "app.mjs": recipe("ORM rows") + driver }));
  const key = "9007199254740993";
  const read = `findOrder(${key}n).then(({ id, total, placedAt }) =>
    [String(id + 1n), total instanceof Decimal && total.times(3).toString(), placedAt.getTime()])`;
  const miss = await processes[0].evaluate(read);
  expect(miss).toEqual(["9007199254740994", "59.97", expect.any(Number)]);
  for (const app of processes) {
    expect(await app.evaluate(read)).toEqual(miss);
    await expect
      .poll(() => app.evaluate(`${read}.then(() => orders.peek("${key}") !== undefined)`))
      .toBe(true);
    expect(await app.evaluate(read)).toEqual(miss);
    expect(app.program.stderr).toBe("");
  }
});

const origin = "https://shop.example";

/** Passes a request to better-auth's handler. */
function send(app: RecipeProcess, path: string, headers: object, body?: object) {
  const request = JSON.stringify({
    method: body === undefined ? "GET" : "POST",
    headers: { origin, "content-type": "application/json", "x-forwarded-for": "192.0.2.1", ...headers },
    body: JSON.stringify(body),
  });
  return app.evaluate<{ status: number; cookie: string; body: unknown }>(`
    auth.handler(new Request("${origin}/api/auth/${path}", ${request})).then(async (response) =>
      ({ status: response.status, cookie: response.headers.getSetCookie()[0]?.split(";")[0], body: await response.json() }))`);
}

test("better-auth shares sessions, tokens and rate limits, and a full cache evicts none of them", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const [one, other] = await twoProcessesIn(
    projectWith(tools, { "app.mjs": recipe("better-auth") + driver }),
    [
      `DATABASE_URL=${postgres.url}`,
      `BETTER_AUTH_URL=${origin}`,
      `BETTER_AUTH_SECRET=${crypto.randomUUID()}`,
      "NODE_ENV=production",
    ],
  );
  for (const app of [one, other]) {
    await app.evaluate("auth.$context.then((context) => context.runMigrations())");
    // The default window of 10 s could end during the test.
    await app.evaluate(
      `auth.$context.then(({ rateLimit }) => { rateLimit.customRules = { "/sign-in/email": { window: 3600, max: 3 } }; })`,
    );
  }
  const user = { name: "Ada", email: "ada@shop.example", password: "a long password" };
  expect(await send(one, "sign-up/email", {}, user)).toMatchObject({ status: 200 });
  const { cookie } = await send(other, "sign-in/email", {}, user);
  await one.evaluate(`auth.$context.then(({ internalAdapter }) =>
    internalAdapter.createVerificationValue({ identifier: "link", value: "ada", expiresAt: new Date(Date.now() + 3_600_000) }))`);

  const pages = 600;
  await one.evaluate(`(async () => {
    const page = (await import("node:crypto")).randomBytes(500_000);
    for (let i = 0; i < ${pages}; i++) await cache.namespace("page", { serializer: "bytes" }).set(String(i), page);
  })()`);
  expect((await one.keys()).filter((key) => key.startsWith("page:")).length).toBeLessThan(pages);

  for (const app of [one, other])
    expect((await send(app, "get-session", { cookie })).body).toMatchObject({ user: { name: "Ada" } });
  expect(await send(one, "sign-out", { cookie }, {})).toMatchObject({ status: 200 });
  expect((await send(other, "get-session", { cookie })).body).toBeNull();

  const consume = `auth.$context.then(({ internalAdapter }) => internalAdapter.consumeVerificationValue("link"))`;
  const tokens = await Promise.all([one.evaluate(consume), other.evaluate(consume)]);
  expect(tokens.filter((token) => token !== null)).toMatchObject([{ value: "ada" }]);

  const statuses: number[] = [];
  for (const app of [one, other, one]) statuses.push((await send(app, "sign-in/email", {}, user)).status);
  expect(statuses).toEqual([200, 200, 429]);

  // A pool without an error listener ends the process when it loses an idle connection.
  const query = 'auth.options.database.query("SELECT 1").then(() => "ok", String)';
  await one.evaluate(query);
  await postgres.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'");
  await expect.poll(() => one.evaluate(query)).toBe("ok");
});
