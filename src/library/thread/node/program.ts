/** The program of a node's thread. The build embeds it, with its imports, as `#node-program` and `#redis-program`. */
import { workerData } from "node:worker_threads";
import type { PortSetup } from "../shared/port.ts";
import { markLeft } from "./node-server.ts";
import { servePort } from "./serve-port.ts";

export { servePort };

export async function runWorker(): Promise<void> {
  const setup = workerData as PortSetup;
  process.on("exit", () => markLeft(setup.flags));
  const notices = await servePort(setup);
  process.on("warning", ({ name, message, code }: NodeJS.ErrnoException) => {
    notices.send({ type: "warning", name, message, code });
  });
}
