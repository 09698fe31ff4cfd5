/**
 * A `node:cluster` primary, as in PM2's cluster mode, whose workers are nodes. Arguments: the worker count,
 * then the nodes' arguments.
 */
import cluster from "node:cluster";
import { fileURLToPath } from "node:url";

const [count, ...args] = process.argv.slice(2);
cluster.setupPrimary({ exec: fileURLToPath(new URL("../../dist/cli/main.js", import.meta.url)), args });
for (let i = 1; i <= Number(count); i++) cluster.fork({ RINGCACHE_NODE: `worker-${i}` });
process.on("SIGTERM", () => {
  for (const worker of Object.values(cluster.workers)) worker.process.kill("SIGTERM");
});
