/**
 * A get on node A for a key that node B owns, each in its own process, against NATS request/reply between two
 * processes on the same nats-server. Both send the key and return the value, with 64 calls in flight. The get
 * uses the same entry point as the HTTP server. For information, `cache.get()` shows the added cost of
 * promises and string keys.
 *
 * Server CPU time excludes the caller: it covers node B, or the responder and the nats-server. "All
 * processes" includes the caller. `one in flight` is the round-trip latency.
 */
import { compare, measure } from "./support/compare.mjs";
import { startNats, startWorker } from "./support/processes.mjs";

const inFlight = 64;
const valueBytes = 64;
const keyCount = 1_000;

export async function run(plan) {
  const nats = await startNats();
  const [a, b, requester, responder] = [
    startWorker("node-a", "cache-node.mjs"),
    startWorker("node-b", "cache-node.mjs"),
    startWorker("the NATS client", "nats-peer.mjs"),
    startWorker("the NATS responder", "nats-peer.mjs"),
  ];
  // A replica would answer the library's reads without a message.
  await a.call("join", nats.url, "node-a", { backups: 0 });
  await b.call("join", nats.url, "node-b", { backups: 0 });
  for (const node of [a, b]) await node.call("settled", 2);
  const keyBytes = await a.call("fill", "node-b", keyCount, valueBytes);
  await responder.call("connect", nats.url);
  await responder.call("answer", valueBytes);
  await requester.call("connect", nats.url);

  const routed = { servers: [b], processes: [a, b] };
  const requested = { servers: [responder, nats], processes: [requester, responder, nats] };
  const ask = (calls) => (seconds) => requester.call("run", calls, seconds, keyBytes, valueBytes);
  const many = await measure(
    {
      baseline: { ...requested, run: ask(inFlight) },
      subject: { ...routed, run: (seconds) => a.call("run", inFlight, seconds) },
      library: { ...routed, run: (seconds) => a.call("runLibrary", inFlight, seconds) },
    },
    plan,
  );
  const one = await measure(
    {
      baseline: { ...requested, run: ask(1) },
      subject: { ...routed, run: (seconds) => a.call("run", 1, seconds) },
    },
    { ...plan, seconds: plan.seconds / 2, warmUpSeconds: plan.warmUpSeconds / 2 },
  );
  const latency = (measured) => measured.map(({ perSecond }) => ({ micros: 1_000_000 / perSecond }));
  return [
    compare({ name: "routed get, 64 in flight", unit: "calls/s", field: "perSecond", ...many, target: 8 }),
    compare({ name: "its server CPU time", unit: "µs/call", field: "serverCpuMicros", ...many }),
    compare({ name: "its CPU time, all processes", unit: "µs/call", field: "cpuMicros", ...many }),
    compare({
      name: "cache.get() of the library, 64 in flight",
      unit: "calls/s",
      field: "perSecond",
      subject: many.library,
      baseline: many.baseline,
    }),
    compare({
      name: "routed get, one in flight",
      unit: "µs",
      field: "micros",
      subject: latency(one.subject),
      baseline: latency(one.baseline),
    }),
  ];
}
