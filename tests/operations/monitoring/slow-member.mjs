/** An application that writes steadily. It prints its metrics for the line "metrics", and uses all the CPU time it gets after "spin". */
import { createInterface } from "node:readline";
import { sharedCache } from "../../../dist/index.js";

const [coordination, node] = process.argv.slice(2);
const cache = sharedCache({ coordination, node, partitions: 8, leaseMs: 300_000 });
await cache.bindToProcess();
let writes = 0;
setInterval(() => cache.set(`key:${writes++ % 100}`, writes).catch(() => {}), 100);
console.log("ready");

function spin() {
  for (const endAtMs = performance.now() + 5; performance.now() < endAtMs;);
  setImmediate(spin);
}

for await (const line of createInterface({ input: process.stdin })) {
  if (line === "spin") spin();
  else console.log(await cache.metrics());
}
