/** The node's thread has the TLS, DNS and network settings of its process, and the same permission limits. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { TestAuthority } from "../support/certificates.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { folder, nats } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const joinAndCount = "await cache.whenJoined(); return cache.increment('count')";

function spawn(options: object, launcher: string[] = []): SharedProcess {
  const child = new SharedProcess({ partitions: 8, ...options }, launcher);
  onTestFinished(async () => void (await child.kill()));
  return child;
}

const inEnvironment = (flags: string) => ["env", `NODE_OPTIONS=${flags}`];
const onCommandLine = (flags: string) => ["sh", "-c", `exec "$0" ${flags} "$@"`];

describe("with sslmode=verify-full and a private CA", () => {
  let authority: TestAuthority;
  let server: PostgresServer;
  let ca: string;
  let clusters = 0;

  beforeAllWith(["postgres", "openssl"], async () => {
    authority = await TestAuthority.create();
    const tls = await authority.make();
    ca = tls.ca;
    server = await PostgresServer.start({ tls, settings: ["ssl_max_protocol_version = 'TLSv1.2'"] });
  });
  afterAll(async () => {
    await server.stop();
    await authority.remove();
  });

  const options = () => ({
    coordination: `${server.url}?sslmode=verify-full`,
    platform: `tls-${++clusters}`,
  });
  const tls = "process.getBuiltinModule('tls')";
  const trust = () =>
    `${tls}.setDefaultCACertificates([process.getBuiltinModule('fs').readFileSync('${ca}')]);`;

  test("the thread follows --use-system-ca", async () => {
    const child = spawn(options(), ["env", `SSL_CERT_FILE=${ca}`, ...onCommandLine("--use-system-ca")]);
    expect(await child.run(joinAndCount)).toBe(1);
    expect(await child.run("return [seen.threads.length, seen.warnings]")).toEqual([1, []]);
  });

  test("the thread follows setDefaultCACertificates", async () => {
    expect(await spawn(options()).run(trust() + joinAndCount)).toBe(1);
  });

  test("the thread follows a change after its start", async () => {
    const child = spawn(options());
    await expect(child.run(joinAndCount)).rejects.toMatchObject({ code: "COORDINATION_REFUSED" });
    await child.run(trust());
    await expect.poll(() => child.run("return cache.has('key')"), { timeout: 50_000 }).toBe(false);
  });

  test.each([
    ["a smaller trust store", "", `${tls}.setDefaultCACertificates([]);`, /certificate/],
    ["--tls-min-v1.3", "--tls-min-v1.3", "", /handshake/],
    ["DEFAULT_CIPHERS", "", `${tls}.DEFAULT_CIPHERS = 'DHE-DSS-AES128-SHA256';`, /handshake/],
  ])("the thread refuses a server that %s excludes", async (_, flags, code, reason) => {
    const child = spawn(options(), [...inEnvironment(flags), `NODE_EXTRA_CA_CERTS=${ca}`]);
    const bound = child.run(`${code} await cache.bindToProcess()`);
    await expect(bound).rejects.toMatchObject({ code: "COORDINATION_REFUSED" });
    await expect.poll(() => child.run("return seen.warnings.join()")).toMatch(reason);
  });
});

test("the thread has the DNS order and the socket defaults of its process, and follows changes", async () => {
  const store = await folder.start();
  onTestFinished(() => store.stop());
  const flags = "--dns-result-order=ipv4first --no-network-family-autoselection";
  const child = await spawn({ coordination: store.url }, inEnvironment(flags)).ready();
  const [dns, net] = ["dns", "net"].map((name) => `process.getBuiltinModule("${name}")`);
  const defaults = `[${dns}.getDefaultResultOrder(), ${net}.getDefaultAutoSelectFamily()]`;
  expect(await child.runInThread(defaults)).toEqual(["ipv4first", false]);
  await child.run(`${net}.setDefaultAutoSelectFamilyAttemptTimeout(1234); await cache.get("key")`);
  await expect.poll(() => child.runInThread(`${net}.getDefaultAutoSelectFamilyAttemptTimeout()`)).toBe(1234);
});

describe("under the permission model", () => {
  function folders() {
    const parent = mkdtempSync(join(tmpdir(), "ringcache-permission-"));
    onTestFinished(() => rmSync(parent, { recursive: true }));
    const allowed = join(parent, "allowed folder");
    mkdirSync(allowed);
    const flags = [
      "--permission --allow-net",
      `--allow-worker --allow-fs-read=${root} --allow-fs-read=${parent} --allow-fs-write "${allowed}"`,
    ].join(" ");
    return {
      parent,
      allowed,
      flags,
      coordination: join(allowed, "store"),
      forbidden: join(parent, "forbidden"),
    };
  }

  test.each([
    ["on the command line", onCommandLine],
    ["in NODE_OPTIONS", inEnvironment],
  ])("the thread can't write outside an --allow-fs-write %s", async (_, launcherOf) => {
    const { flags, coordination, forbidden } = folders();
    for (const options of [{ coordination: forbidden }, { coordination, data: { dir: forbidden } }]) {
      const child = spawn(options, launcherOf(flags));
      await expect(child.run(joinAndCount)).rejects.toThrow(forbidden);
      expect(await child.run("return seen.threads.length")).toBe(1);
    }
    expect(existsSync(forbidden)).toBe(false);
  });

  test("a relative path keeps its meaning after chdir, and long scripts run", async () => {
    const { flags, parent, allowed, coordination } = folders();
    const moved = join(parent, "sub", basename(allowed));
    mkdirSync(moved, { recursive: true });
    const relative = flags.replace(allowed, `./${basename(allowed)}/*`).replace(root, "'*'");
    const launcher = ["sh", "-c", `cd ${parent} && exec "$0" ${relative} "$@"`];
    const outside = spawn({ coordination: join(moved, "store") }, launcher);
    await expect(outside.run(`process.chdir("sub"); ${joinAndCount}`)).rejects.toThrow("permission model");
    const inside = spawn({ coordination, redis: true }, launcher);
    const found = await inside.run(`
      process.chdir("sub");
      const redis = new (await import("ioredis")).Redis(await cache.redisUrl());
      return [await redis.eval("for i = 1, 3e6 do end return 7", 0), seen.events.includes("thread-unavailable")];`);
    expect(found).toEqual([7, false]);
  });

  test("limits from a configuration file hold too", async () => {
    const { parent, forbidden } = folders();
    const file = join(parent, "node.config.json");
    writeFileSync(
      file,
      JSON.stringify({ permission: { "allow-worker": true, "allow-net": true, "allow-fs-read": ["*"] } }),
    );
    const child = spawn({ coordination: forbidden }, onCommandLine(`--experimental-config-file=${file}`));
    await expect(child.run(joinAndCount)).rejects.toThrow("permission model");
    expect(existsSync(forbidden)).toBe(false);
  });

  test("the thread can't connect without --allow-net", async () => {
    const store = await nats.start();
    onTestFinished(() => store.stop());
    const child = spawn(
      { coordination: store.url },
      inEnvironment(folders().flags.replace("--allow-net", "")),
    );
    await expect(child.run(joinAndCount)).rejects.toThrow("--allow-net");
  });

  test("allowed folders work, also beside a process without limits", async () => {
    const { flags, allowed, coordination, parent } = folders();
    const preload = join(parent, "preload.cjs");
    writeFileSync(preload, "if (!require('worker_threads').isMainThread) throw new Error('preloaded')");
    const options = { coordination, data: { dir: join(allowed, "data") } };
    const launcher = inEnvironment(`${flags} --require ${preload}`);
    const first = spawn(options, launcher);
    expect(await first.run(joinAndCount)).toBe(1);
    const warnings = await first.run<string[]>("await cache.close(); return seen.warnings");
    expect(warnings.filter((text) => text.includes("ringcache"))).toEqual([
      expect.stringContaining("forbids fsync"),
    ]);
    expect(await spawn(options, launcher).run(joinAndCount)).toBe(2);
    expect(await spawn(options).run(joinAndCount)).toBe(3);
  });
});
