import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { type Application, ownNats, startApplication } from "../support/processes/application.ts";

/** A browser with one cookie. */
function visitor() {
  let cookie = "";
  return async ({ origin }: Application, route: string): Promise<unknown> => {
    const response = await fetch(`${origin}/${route}`, { headers: { cookie } });
    cookie = response.headers.getSetCookie()[0]?.split(";")[0] ?? cookie;
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return JSON.parse(text);
  };
}

test.each(["express", "fastify"])(
  "%s sessions are shared by three processes, and survive a burst of cached pages and a kill",
  async (framework) => {
    const options = { coordination: (await ownNats()).url, maxMemory: "8mb", near: { maxMemory: "1mb" } };
    const start = () =>
      startApplication(fileURLToPath(new URL("session-app.mjs", import.meta.url)), [
        framework,
        JSON.stringify(options),
      ]);
    const apps = [await start(), await start(), await start()] as const;
    const visitors = Array.from({ length: 30 }, visitor);
    const everyone = (app: Application, route: string) =>
      Promise.all(visitors.map((visit) => visit(app, route)));
    const each = (value: unknown) => visitors.map(() => value);

    await everyone(apps[0], "login");
    for (const [i, app] of [...apps, ...apps].entries()) {
      expect([await everyone(app, "cart"), await everyone(app, "add")]).toEqual([each(i), each(i + 1)]);
    }
    expect(await apps[1].ask("pages"), "whether the first page is still cached").toBe(false);
    await apps[0].program.kill();
    expect(await everyone(apps[1], "add")).toEqual(each(7));
    expect(await everyone(apps[2], "cart")).toEqual(each(7));
    await everyone(apps[2], "logout");
    expect(await everyone(apps[1], "cart")).toEqual(each(null));
  },
);
