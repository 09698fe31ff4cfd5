/** NATS setups that need connection options, against real servers. */
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { pipeline } from "node:stream";
import { createServer } from "node:tls";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { connectNats } from "../../../src/coordination/nats/nats.ts";
import { createCache } from "../../../src/index.ts";
import type { MemberOptions } from "../../../src/ring/member-options.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { type CertificatePaths, contentsOf, TestAuthority } from "../../support/certificates.ts";
import { freePort } from "../../support/free-port.ts";
import { Program } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

async function serve(config: string, jetstream = true): Promise<NatsServer> {
  const server = await startNatsServer({ config, jetstream });
  onTestFinished(() => server.stop());
  return server;
}

async function certificateFor(name: string): Promise<CertificatePaths> {
  const authority = await TestAuthority.create();
  onTestFinished(() => authority.remove());
  return await authority.make(name);
}

/** Two nodes form a cluster, and `ringcache recover` connects with `flags`. */
async function expectConnects(options: MemberOptions, flags: readonly string[]): Promise<void> {
  const shared = { ...options, partitions: 2, startTimeoutMs: 10_000 };
  const caches = [await createCache({ ...shared, node: "a" }), await createCache({ ...shared, node: "b" })];
  try {
    await caches[0]!.set("key", "value");
    expect(await caches[1]!.get("key")).toBe("value");
  } finally {
    for (const cache of caches) await cache.close();
  }
  const recover = new Program([
    "recover",
    "--force",
    "--cluster",
    "0".repeat(16),
    "--nats",
    String(options.coordination),
    ...flags,
  ]);
  expect((await recover.exited).code, recover.stderr).toBe(0);
}

test("a certificate with an IP SAN is accepted, also after a reconnect", async () => {
  const { cert, key, ca } = await certificateFor("127.0.0.1");
  const server = await serve(`tls { cert_file: "${cert}", key_file: "${key}" }`);
  const options = { coordination: `tls://127.0.0.1:${server.port}`, natsFiles: { ca } };
  await expectConnects(options, ["--nats-ca", ca]);
  const info = vi.fn();
  const cache = await createCache({ ...options, platform: "other", log: { ...silentLog, info } });
  await server.restart();
  await expect
    .poll(() => info.mock.calls.map(([{ event }]) => event), { timeout: 20_000 })
    .toContain("nats-reconnected");
  await cache.close();
});

test("a certificate for another IP address is refused", async () => {
  const { cert, key, ca } = await certificateFor("127.0.0.2");
  const { port } = await serve(`tls { cert_file: "${cert}", key_file: "${key}" }`);
  await expect(createCache({ coordination: `tls://127.0.0.1:${port}`, natsFiles: { ca } })).rejects.toThrow(
    "doesn't match the host",
  );
});

test("TLS can start before the greeting", async () => {
  const files = await certificateFor("127.0.0.1");
  const { port } = await serve(
    `tls { cert_file: "${files.cert}", key_file: "${files.key}" }\nallow_non_tls: true`,
  );
  // `handshake_first` needs nats-server 2.10.4; a TLS-terminating proxy has the same effect with any version.
  const proxy = createServer(await contentsOf(files), (socket) =>
    pipeline(socket, connect(port, "127.0.0.1"), socket, () => {}),
  );
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close());
  const nats = `tls://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const options = { natsFiles: { ca: files.ca }, natsTlsFirst: true };
  await expectConnects({ ...options, coordination: nats }, ["--nats-ca", files.ca, "--nats-tls-first"]);
  await expect(createCache({ ...options, coordination: `tls://127.0.0.1:${port}` })).rejects.toThrow(
    "handshake_first",
  );
});

test("a JetStream domain is reached through a leaf node", async () => {
  const port = await freePort();
  await serve(`jetstream { domain: hub }\nleafnodes { listen: "127.0.0.1:${port}" }`);
  const leaf = await serve(`leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`, false);
  await vi.waitFor(async () => {
    await (
      await connectNats({ url: leaf.url, domain: "hub", runtime: systemRuntime, log: silentLog })
    ).close();
  }, 20_000);
  await expect(createCache({ coordination: leaf.url, natsDomain: "other" })).rejects.toThrow(
    'domain "other"',
  );
  await expectConnects({ coordination: leaf.url, natsDomain: "hub" }, ["--nats-domain", "hub"]);
});

test("a user who may not subscribe to _INBOX connects with an inbox prefix", async () => {
  const { port } = await serve(
    'authorization { users: [{ user: a, password: b, permissions: { subscribe: ["mine.>", "ringcache.>"] } }] }',
  );
  await expectConnects({ coordination: `nats://a:b@127.0.0.1:${port}`, natsInboxPrefix: "mine" }, [
    "--nats-inbox-prefix",
    "mine",
  ]);
});
