/** One worker of the web benchmark; `../web.mjs` describes its requests. */
import { once } from "node:events";
import { spinForever } from "../support/busy-loop.mjs";
import { threadMicrosOf } from "../support/cpu.mjs";
import { serve } from "../support/serve.mjs";
import { stores } from "../web/stores.mjs";
import { rowOf } from "../web/workload.mjs";

/** @typedef {keyof typeof frameworks} Framework */

const host = "127.0.0.1";
const sessionOptions = {
  secret: "an insecure secret, for the benchmark only",
  cookie: { secure: "auto", sameSite: "lax" },
  saveUninitialized: false,
};

/** @type {import("../web/stores.mjs").Store} */
let store;

/**
 * Resolves with undefined if the rate limit denies the request.
 *
 * @param {{ session: { user?: string }, query: { counter: string, rows: string, invalidate?: string } }} request
 */
async function pageOf({ session: { user }, query }) {
  if (!(await store.rateLimit(`${user}:${query.counter}`)).allowed) return undefined;
  let loads = 0;
  /** @param {number} id */
  const read = (id) =>
    store.query(id, async () => {
      loads++;
      return rowOf(id);
    });
  const [first, second, ...others] = query.rows.split(",").map(Number);
  const rows = [await read(first), await read(second), ...(await Promise.all(others.map(read)))];
  if (query.invalidate !== undefined) await store.invalidate(Number(query.invalidate));
  return { user, rows, loads };
}

/** @satisfies {Record<string, () => Promise<import("node:http").Server>>} */
const frameworks = {
  async Fastify() {
    const { fastify } = await import("fastify");
    const app = fastify();
    await app.register(import("@fastify/cookie"));
    await app.register(import("@fastify/session"), { ...sessionOptions, ...store.session });
    app.get("/", async (request, reply) => (await pageOf(request)) ?? reply.code(429).send());
    app.post("/login", async (request) => {
      await request.session.regenerate();
      request.session.user = request.query.user;
      return {};
    });
    await app.listen({ host, port: 0 });
    return app.server;
  },
  async Express() {
    const { default: express } = await import("express");
    const { default: session } = await import("express-session");
    const app = express();
    app.use(session({ ...sessionOptions, resave: false, ...store.session }));
    app.get("/", async (request, response) => {
      const page = await pageOf(request);
      if (page === undefined) response.sendStatus(429);
      else response.json(page);
    });
    app.post("/login", (request, response, next) => {
      request.session.regenerate((error) => {
        if (error) return next(error);
        request.session.user = request.query.user;
        request.session.save((error) => (error ? next(error) : response.json({})));
      });
    });
    const server = app.listen(0, host);
    await once(server, "listening");
    return server;
  },
};

serve({
  /** @type {(subject: keyof typeof stores, settings: import("../web/stores.mjs").Settings) => Promise<void>} */
  async open(subject, settings) {
    store = await stores[subject](settings);
  },
  /** @type {(framework: Framework) => Promise<number>} */
  async listen(framework) {
    const server = await frameworks[framework]();
    // Closing an idle connection could fail a request that is just being sent on it.
    server.keepAliveTimeout = 0;
    return server.address().port;
  },
  status: () => store.status(),
  spinForever,
  lacksTolerance: () => store.lacksTolerance === true,
  mainThreadMicros: () => threadMicrosOf(process.pid, process.pid),
});
