/**
 * Tests each file-based way to authenticate to a real nats-server, from both the command line and the
 * library.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { encodeAccount, encodeOperator, encodeUser, fmtCreds } from "@nats-io/jwt";
import { createAccount, createOperator, createUser } from "@nats-io/nkeys";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectNats } from "../../../src/coordination/nats/nats.ts";
import { createCache } from "../../../src/index.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";
import { paddedEncodings } from "../../support/text-encodings.ts";
import { certificate, privateKey } from "../../support/tls-certificate.ts";

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-sign-in-"));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function fileWith(name: string, content: string | Uint8Array): string {
  const file = join(folder, name);
  writeFileSync(file, content);
  return file;
}

/**
 * Checks that a server with this configuration accepts a CLI node and a library node that have the files, and
 * rejects a node without them.
 */
async function expectAuthenticates(
  config: string,
  files: Readonly<Record<string, string>>,
  scheme = "nats",
): Promise<void> {
  const nats: NatsServer = await startNatsServer({ config });
  const url = `${scheme}://localhost:${nats.port}`;
  const args = Object.entries(files).flatMap(([name, file]) => [`--nats-${name}`, file]);
  const cluster = new Cluster(url, ["--partitions", "4", "--start-timeout", "10s"]);
  try {
    const node = await cluster.spawn("node-1", { args }).serving();
    const cache = await createCache({
      node: "app",
      coordination: url,
      natsFiles: files,
      platform: "cache-platform",
      partitions: 4,
    });
    try {
      await cache.set("key", "value");
      expect(await cache.get("key")).toBe("value");
    } finally {
      await cache.close();
    }
    await node.kill();
    const connectWith = (encode: (text: string) => Buffer): ReturnType<typeof connectNats> => {
      const saved = Object.entries(files).map(([name, file]) => [
        name,
        fileWith(name, encode(readFileSync(file, "utf8"))),
      ]);
      return connectNats({ url, files: Object.fromEntries(saved), runtime: systemRuntime, log: silentLog });
    };
    for (const [, encode] of paddedEncodings) await (await connectWith(encode)).close();
    await expect(connectWith(() => Buffer.alloc(0))).rejects.toThrow(/is not a (valid NATS \w+|PEM) file/);
    const stranger = cluster.spawn("node-2");
    const { code } = await stranger.exited;
    expect([code, stranger.stdout + stranger.stderr]).toEqual([1, expect.stringMatching(/NATS/)]);
  } finally {
    await cluster.end();
    await nats.stop();
  }
}

test("nodes authenticate to NATS with an nkey", async () => {
  const user = createUser();
  const seed = fileWith("user.nk", `${Buffer.from(user.getSeed()).toString()}\n`);
  await expectAuthenticates(`authorization { users: [ { nkey: ${user.getPublicKey()} } ] }`, { nkey: seed });
});

test("nodes authenticate to NATS in operator mode with a creds file", async () => {
  const [operator, system, account, user] = [
    createOperator(),
    createAccount(),
    createAccount(),
    createUser(),
  ];
  const any = {
    subs: -1,
    conn: -1,
    data: -1,
    payload: -1,
    imports: -1,
    exports: -1,
    leaf: -1,
    wildcards: true,
  };
  const limits = { ...any, mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
  const ofAccount = await encodeAccount("app", account, { limits }, { signer: operator });
  const ofSystem = await encodeAccount("system", system, {}, { signer: operator });
  const ofOperator = await encodeOperator("operator", operator, { system_account: system.getPublicKey() });
  const creds = fileWith("user.creds", fmtCreds(await encodeUser("node", user, account), user));
  const config = [
    `operator: ${ofOperator}`,
    `system_account: ${system.getPublicKey()}`,
    "resolver: MEMORY",
    `resolver_preload: { ${account.getPublicKey()}: ${ofAccount}, ${system.getPublicKey()}: ${ofSystem} }`,
  ];
  await expectAuthenticates(config.join("\n"), { creds });
});

test("nodes authenticate to NATS with a client certificate from a private CA", async () => {
  const [cert, key] = [fileWith("cert.pem", certificate), fileWith("key.pem", privateKey)];
  const config = `tls { cert_file: "${cert}", key_file: "${key}", ca_file: "${cert}", verify: true }`;
  await expectAuthenticates(config, { ca: cert, cert, key }, "tls");
});

test.each([
  [{ creds: "/nowhere" }, /^cannot read a NATS credentials or TLS file: .*\/nowhere/],
  [{ creds: "a", nkey: "b" }, /^use either a creds file or an nkey for NATS, not both$/],
  [{ cert: "a" }, /^the NATS client certificate and its private key must be set together$/],
  [{ credentials: "a" } as object, /^natsFiles has no option "credentials"/],
])("the natsFiles option %j is refused in one sentence", async (natsFiles, message) => {
  await expect(createCache({ natsFiles })).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringMatching(message),
  });
});
