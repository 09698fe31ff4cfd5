/** The Express recipe on two processes, with a client that follows a redirect as soon as it has the headers, as browsers do. */
import { Agent, get, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { twoProcesses } from "../docs/recipes/recipe-process.ts";
import { recipe } from "../support/recipes.ts";

const routes = `
const changes = {
  set: ({ session, query }) => (session.flash = query.flash),
  save: (request) => (changes.set(request), request.session.save()),
  "save and set": (request) => ((request.session.flash = "early"), request.session.save(), changes.set(request)),
  destroy: ({ session }) => session.destroy(),
  unset: (request) => (request.session = null),
};
app.get("/flash", (request, response) => response.send(request.session.flash ?? "none"));
app.get("/change", (request, response) => {
  changes[request.query.how](request);
  response.redirect("/flash");
  if (!response.headersSent) process.exit(1);
});`;

async function start(source: string) {
  const apps = await twoProcesses(source + routes);
  const [first, second] = [await apps[0].listen(), await apps[1].listen()];
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  const headersOf = (url: string, cookie: string) =>
    new Promise<IncomingMessage>((resolve, reject) =>
      get(url, { agent, headers: { cookie } }, resolve).on("error", reject),
    );
  const read = async (cookie: string) => text(await headersOf(`${second}/flash`, cookie));

  async function follow(how: string, flash: string, sent = "") {
    const redirect = await headersOf(`${first}/change?${new URLSearchParams({ how, flash })}`, sent);
    const cookie = redirect.headers["set-cookie"]?.[0]?.split(";")[0] ?? sent;
    const page = await read(cookie);
    expect(await text(redirect)).toBe("Found. Redirecting to /flash");
    // The session is then in the other process's near cache.
    await read(cookie);
    return { page, cookie };
  }

  /** The number of pages that lack the change of an existing or new session. */
  return async (how: string, rounds: number, isNew = false): Promise<number> => {
    let outdated = 0;
    for (let i = 0; i < rounds; i++) {
      const cookie = isNew ? "" : (await follow("set", "old")).cookie;
      const expected = how === "destroy" || how === "unset" ? "none" : "new";
      if ((await follow(how, "new", cookie)).page !== expected) outdated++;
    }
    return outdated;
  };
}

test("a redirect to another process sees the change of the session, although the handler doesn't wait for it", async () => {
  const outdated = await start(recipe("Express"));
  expect.soft(await outdated("set", 300), "set").toBe(0);
  for (const how of ["save", "save and set", "destroy"]) expect.soft(await outdated(how, 40), how).toBe(0);
  for (const how of ["set", "save"]) expect.soft(await outdated(how, 40, true), `${how}, new`).toBe(0);
});

test('a redirect to another process sees a logout with unset: "destroy"', async () => {
  const outdated = await start(recipe("Express").replace("resave: false", 'resave: false, unset: "destroy"'));
  expect(await outdated("unset", 40)).toBe(0);
});
