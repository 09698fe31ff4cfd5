/**
 * Tests the defences against cross-site attacks, in which a foreign web page uses the browser of a user who
 * can reach a node.
 */
import { request } from "node:http";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { GuardedNode, userOf } from "./guarded-node.ts";
import { requests } from "./requests.ts";

const ann = userOf("ann", { role: "admin", keys: ["*"], channels: ["*"] });
let open: GuardedNode;
let closed: GuardedNode;

beforeAll(async () => {
  [open, closed] = await Promise.all([GuardedNode.start(undefined), GuardedNode.start([ann])]);
});
afterAll(() => Promise.all([open.close(), closed.close()]));
beforeEach(() => {
  for (const node of [open, closed]) {
    node.service.operations.length = 0;
    node.adminCalls.length = 0;
  }
});

interface Answer {
  readonly status: number;
  readonly headers: NodeJS.Dict<string | string[]>;
  readonly text: string;
}

/** Not `fetch`, which doesn't let callers set the headers that browsers control. */
function ask(
  { http: { port } }: GuardedNode,
  method: string,
  path: string,
  headers: Record<string, string> = {},
  body = method === "POST" ? '{"key":"k","value":"x","tag":"t"}' : "",
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const req = request({ host: "127.0.0.1", port, method, path, headers }, (res) => {
      let text = "";
      const answer = (): void => resolve({ status: res.statusCode!, headers: res.headers, text });
      res.setEncoding("utf8").on("data", (chunk) => {
        text += chunk;
        // An event stream never ends.
        if (String(res.headers["content-type"]).startsWith("text/event-stream")) {
          answer();
          req.destroy();
        }
      });
      res.on("end", answer);
    });
    req.on("error", reject);
    req.end(body);
  });
}

const writes = requests.filter(({ method }) => method !== "GET");

test.each(["Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"])(
  "a request from a local proxy with the %s header counts as remote",
  async (name) => {
    const { status, text } = await ask(open, "GET", "/stats", { [name]: "203.0.113.9" });
    expect([status, text]).toEqual([403, expect.stringContaining("PROTECTED")]);
    expect((await ask(open, "GET", "/health", { [name]: "203.0.113.9" })).status).toBe(200);
  },
);

describe("a page of another site", () => {
  test.each<Record<string, string>>([
    { origin: "http://evil.example" },
    { origin: "null" },
    // Another program on the same machine.
    { origin: "http://localhost:1" },
    { "sec-fetch-site": "cross-site" },
    { "sec-fetch-site": "same-site" },
    { origin: "http://evil.example", "content-type": "text/plain", "sec-fetch-site": "cross-site" },
    // The dashboard's header, after a proxy has granted the preflight, or from a page that hides its origin.
    { origin: "http://localhost:1", "sec-fetch-site": "same-site", "x-requested-with": "ringcache" },
    { origin: "null", "x-requested-with": "ringcache" },
  ])("can't change anything: %j", async (headers) => {
    expect(writes.length).toBeGreaterThan(10);
    const token = (await ask(closed, "POST", "/login", {}, '{"user":"ann","password":"ann"}')).headers[
      "set-cookie"
    ]!;
    // An old browser would send the cookie along.
    const cookie = token[0]!.split(";")[0]!;
    for (const { method, path } of writes) {
      for (const [node, more] of [
        [open, {}],
        [closed, { cookie }],
      ] as const) {
        const { status, text } = await ask(node, method, path, { ...headers, ...more });
        expect([path, status, JSON.parse(text).error.code]).toEqual([path, 403, "FORBIDDEN"]);
      }
    }
    expect([
      ...open.service.operations,
      ...closed.service.operations,
      ...open.adminCalls,
      ...closed.adminCalls,
    ]).toEqual([]);
  });

  test("gets no CORS header that would let it read responses", async () => {
    for (const { method, path } of requests) {
      const { headers } = await ask(open, method, path, { origin: "http://evil.example" });
      expect([path, headers["access-control-allow-origin"]]).toEqual([path, undefined]);
    }
  });

  test("reaches only the public routes through DNS rebinding", async () => {
    const answered: string[] = [];
    for (const host of [
      "evil.example",
      "evil.example:8080",
      "127.0.0.1.evil.example",
      "EVIL.example.",
      "a.internal",
    ]) {
      for (const { method, path } of requests) {
        const { status, text } = await ask(open, method, path, { host, origin: `http://${host}` });
        if (!text.includes("add the name to --host")) answered.push(path);
        else expect(status).toBe(403);
      }
    }
    expect(new Set(answered)).toEqual(new Set(["/", "/whoami", "/health", "/ready", "/login", "/logout"]));
    expect([...open.service.operations, ...open.adminCalls]).toEqual([]);
  });
});

test.each(["localhost:8081", "127.0.0.1", "[::1]:8081", "node-1:8080", "app.localhost", "10.0.0.7:80"])(
  "a same-origin request with the host %s is accepted",
  async (host) => {
    const headers = { host, origin: `http://${host}`, "sec-fetch-site": "same-origin" };
    expect((await ask(open, "POST", "/set", headers)).status).toBe(200);
    expect((await ask(open, "GET", "/get?key=k", { host })).status).toBe(200);
  },
);

test("behind a proxy that terminates TLS and replaces Host, a page can sign in and gets a secure cookie", async () => {
  const page = { origin: "https://cache.example", "sec-fetch-site": "same-origin" };
  expect((await ask(open, "POST", "/set", page)).status).toBe(200);
  const { headers } = await ask(closed, "POST", "/login", page, '{"user":"ann","password":"ann"}');
  expect(headers["set-cookie"]).toEqual([expect.stringMatching(/; Secure$/)]);
});

test("every response has nosniff, and values are served as application/octet-stream", async () => {
  for (const node of [open, closed]) {
    for (const { method, path } of [
      ...requests,
      { method: "GET", path: "/none" },
      { method: "PUT", path: "/get" },
    ]) {
      const { headers } = await ask(node, method, path);
      expect([path, headers["x-content-type-options"]]).toEqual([path, "nosniff"]);
    }
  }
  await ask(open, "PUT", "/entries/page", {}, "<script>alert(1)</script>");
  expect((await ask(open, "GET", "/entries/page")).headers["content-type"]).toBe("application/octet-stream");
});

describe("a token", () => {
  const login = async (): Promise<string> =>
    (
      JSON.parse((await ask(closed, "POST", "/login", {}, '{"user":"ann","password":"ann"}')).text) as {
        token: string;
      }
    ).token;
  const statusWith = async (token: string): Promise<number> =>
    (await ask(closed, "GET", "/status", { authorization: `Bearer ${token}` })).status;

  test("is rejected if any part of it is changed", async () => {
    const token = await login();
    expect(await statusWith(token)).toBe(200);
    const [end, id, signature, name] = token.split(".");
    const forged = [
      `${Number(end) + 1}.${id}.${signature}.${name}`,
      `${end}.${"A".repeat(16)}.${signature}.${name}`,
      `${end}.${id}.${signature!.slice(0, -2)}AA.${name}`,
      `${end}.${id}.${signature}.root`,
      `${end}.${id}..${name}`,
      `${end}.${signature}.${name}`,
      `${end}.${name}`,
      `1.${id}.${signature}.${name}`,
      "x".repeat(10_000),
    ];
    for (const one of forged) expect([one, await statusWith(one)]).toEqual([one, 401]);
  });

  test("is revoked at sign-out, which ends its event stream but not the user's other tokens", async () => {
    const [token, other] = [await login(), await login()];
    const authorization = `Bearer ${token}`;
    const events = await fetch(`http://127.0.0.1:${closed.http.port}/events`, { headers: { authorization } });
    expect(events.status).toBe(200);
    expect((await ask(closed, "POST", "/logout", { authorization }, "{}")).text).toBe('{"user":null}');
    expect([await statusWith(token), await statusWith(other)]).toEqual([401, 200]);
    // `text()` resolves only if the stream has ended.
    expect(await events.text()).toContain("event: state");
    // The same signature in a different base64url encoding.
    const [end, id, signature, name] = token.split(".");
    const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    const last = alphabet[alphabet.indexOf(signature!.at(-1)!) + 1];
    expect(await statusWith(`${end}.${id}.${signature!.slice(0, -1)}${last}.${name}`)).toBe(401);
  });
});
