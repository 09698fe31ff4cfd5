/** What the visitors of an application with sessions, a rate limit and a cached query cost, in real processes. */
import { expect, test } from "vitest";
import { recipe } from "../../support/recipes.ts";
import { type RecipeProcess, sessions, twoProcesses } from "./recipe-process.ts";

const dayMs = 86_400_000;

/** The session recipe, with the other two calls in its page. */
function siteOf(framework: string): string {
  const page = `user: (
    await cache.rateLimit(request.headers.cookie ?? "anonymous", { limit: 1000, window: "1m", tolerance: 0.1 }),
    await cache.getOrSet("menu", () => "tea"),
    request.session.user)`;
  return recipe(framework)
    .replace('app.get("/", (request', 'app.get("/", async (request')
    .replace("user: request.session.user", page);
}

async function logIn(origin: string): Promise<{ cookie: string; key: string }> {
  const cookie = (await fetch(`${origin}/login`, { method: "POST" })).headers
    .getSetCookie()[0]!
    .split(";")[0]!;
  const [, isEncoded, id] = /=(?:s:|(@fastify\/session:v1\.))([^.]+)/.exec(decodeURIComponent(cookie))!;
  return { cookie, key: isEncoded ? JSON.parse(Buffer.from(id!, "base64url").toString())[0] : id! };
}

async function getPages(origin: string, count: number, cookie?: string): Promise<void> {
  for (let i = 0; i < count; i++) {
    const response = await fetch(origin, { headers: cookie === undefined ? {} : { cookie } });
    expect(await response.json()).toEqual(cookie === undefined ? {} : { user: "alice" });
  }
}

/** As if the user's last request was an hour ago. */
const age = (app: RecipeProcess, key: string) => app.evaluate(`${sessions}.touch("${key}", "23h")`);
const isRenewed = (app: RecipeProcess, key: string) =>
  app.evaluate(
    `${sessions}.entry("${key}").then(({ expiresAt }) => expiresAt - Date.now() > ${dayMs - 600_000})`,
  );

test.each([
  ["Express", 3],
  ["Fastify", 3],
])(
  "a visit to %s sends one read per worker, and a returning one adds a renewal",
  async (framework, loginCost) => {
    const [app, other] = await twoProcesses(siteOf(framework));
    const [origin, otherOrigin] = [await app.listen(), await other.listen()];
    const costOf = async (work: () => Promise<unknown>): Promise<number> => {
      const before = await app.operations();
      await work();
      return (await app.operations()) - before;
    };
    const costs = async () => {
      const [first, returning] = [await logIn(otherOrigin), await logIn(otherOrigin)];
      await age(other, returning.key);
      return {
        anonymous: await costOf(() => getPages(origin, 1)),
        login: await costOf(() => logIn(origin)),
        firstVisit: await costOf(() => getPages(origin, 10, first.cookie)),
        returningVisit: await costOf(() => getPages(origin, 10, returning.cookie)),
        renewal: await costOf(() => expect.poll(() => isRenewed(other, returning.key)).toBe(true)),
        afterRenewal: await costOf(() => getPages(origin, 10, returning.cookie)),
      };
    };
    // The first visits fill the near cache, and its lease can lapse on a busy machine, so this waits for a clean series.
    await expect.poll(costs).toEqual({
      anonymous: 0,
      login: loginCost,
      firstVisit: 1,
      returningVisit: 1,
      renewal: 1,
      afterRenewal: 1,
    });
    expect(await app.keys()).toEqual(["menu"]);
  },
);

test.each([
  ["process.exit()", true],
  ["cache.close().then(() => process.exit())", true],
  ["process.kill(process.pid, 'SIGTERM')", true],
  ["process.kill(process.pid, 'SIGKILL')", false],
])("after %s, a pending renewal has arrived: %s", async (end, hasArrived) => {
  const [app, other] = await twoProcesses(recipe("Fastify"));
  const origin = await other.listen();
  const { cookie, key } = await logIn(origin);
  await age(other, key);
  const request = JSON.stringify({ url: "/", headers: { cookie } });
  app.program.send(JSON.stringify([-1, `app.inject(${request}).then(() => ${end})`]));
  await app.program.exited;
  expect(await isRenewed(other, key)).toBe(hasArrived);
  await getPages(origin, 1, cookie);
});
