/**
 * The cost of TLS. `node:tls` costs more per read and write than a GET does, so pipelining matters.
 * - ringcache's Redis server against redis-server, both driven by `redis-benchmark --tls`, as in `redis.mjs`.
 * - `GET /health` over HTTPS against HTTP, with 64 keep-alive connections.
 * - A routed get over links secured with the cluster secret or with certificates, against unencrypted links.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { makeCertificate } from "../build/cli/commands/cert.js";
import { freePort, load, pair, startRedisServer } from "./redis.mjs";
import { compare, measure } from "./support/compare.mjs";
import { startNats, startServer, startWorker } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const keyCount = 1_000_000;
const valueBytes = 64;
const connections = 64;

export async function run(plan) {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-bench-tls-"));
  try {
    const files = await makeCertificate(folder, ["localhost", "127.0.0.1", "node-a", "node-b"]);
    const nats = await startNats();
    return [...(await clientPorts(plan, nats, files)), ...(await links(plan, nats, files))];
  } finally {
    rmSync(folder, { recursive: true });
  }
}

async function clientPorts(plan, nats, { ca, cert, key }) {
  const own = (clusterName) => ["--platform", clusterName, "--redis", "127.0.0.1:0", "--backups", "0"];
  const secure = await startServer(nats.url, "node-1", [
    ...own("secure"),
    ...["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca],
  ]);
  const plain = await startServer(nats.url, "node-1", own("plain"));
  await settled(plain.port, 1);
  const tlsPort = await freePort();
  const redis = await startRedisServer(
    ...["--tls-port", String(tlsPort), "--tls-cert-file", cert, "--tls-key-file", key],
    ...["--tls-ca-cert-file", ca, "--tls-auth-clients", "no"],
  );
  const tls = ["--tls", "--cacert", ca];
  const node = { port: secure.redisPort, processes: [secure.worker], tls };
  const reference = { port: tlsPort, processes: [redis], tls };
  const results = [];
  for (const server of [node, reference])
    await load(server, { test: "SET", pipeline: 16, requests: keyCount / 4 });
  for (const pipeline of [1, 16]) {
    for (const test of ["GET", "SET"]) {
      const subject = (server) => ({
        servers: server.processes,
        processes: server.processes,
        run: (seconds) => load(server, { test, pipeline, seconds }),
      });
      const measured = await measure({ node: subject(node), redis: subject(reference) }, plan);
      const name = `${test} over TLS, pipeline ${pipeline}, against Redis`;
      results.push(...pair(name, measured.node, measured.redis, 0.9));
    }
  }
  const requester = startWorker("the load", "http-load.mjs");
  for (const [name, { port }, caFile] of [
    ["secure", secure, ca],
    ["plain", plain, undefined],
  ]) {
    await requester.call("open", name, port, ["/health"], connections, caFile);
  }
  const http = (name, { worker }) => ({
    servers: [worker],
    processes: [worker],
    run: (seconds) => requester.call("run", name, seconds),
  });
  const measured = await measure({ subject: http("secure", secure), baseline: http("plain", plain) }, plan);
  results.push(
    compare({ name: "HTTPS against HTTP", unit: "requests/s", field: "perSecond", ...measured }),
    compare({ name: "its server CPU time", unit: "µs/request", field: "serverCpuMicros", ...measured }),
  );
  for (const { worker } of [secure, plain]) await worker.kill();
  return results;
}

async function links(plan, nats, { ca, cert, key }) {
  const tlsFiles = { ca, cert, key };
  const pairs = {
    plain: await nodes(nats, "plain-links", { peerTls: "off" }),
    secret: await nodes(nats, "secret-links", { peerTls: "secret" }),
    certificate: await nodes(nats, "certificate-links", { peerTls: "certificate", tlsFiles }),
  };
  const results = [];
  for (const inFlight of [64, 1]) {
    const subject = ([a, b]) => ({
      servers: [b],
      processes: [a, b],
      run: (seconds) => a.call("run", inFlight, seconds),
    });
    const subjects = Object.entries(pairs).map(([name, both]) => [name, subject(both)]);
    const measured = await measure(Object.fromEntries(subjects), plan);
    for (const name of ["secret", "certificate"]) {
      const both = { subject: measured[name], baseline: measured.plain };
      const what = `routed get by ${name}, ${inFlight} in flight, against plain links`;
      const target = inFlight === 64 ? 0.7 : null;
      results.push(
        compare({ name: what, unit: "calls/s", field: "perSecond", ...both, target }),
        compare({ name: "its CPU time, both nodes", unit: "µs/call", field: "cpuMicros", ...both }),
      );
    }
  }
  return results;
}

async function nodes(nats, platform, options) {
  const both = [];
  for (const node of ["node-a", "node-b"]) {
    const worker = startWorker(`${node} of ${platform}`, "cache-node.mjs");
    await worker.call("join", nats.url, node, { platform, ...options });
    both.push(worker);
  }
  for (const worker of both) await worker.call("settled", 2);
  await both[0].call("fill", "node-b", 1_000, valueBytes);
  return both;
}
