/** The program of a node's thread. The build embeds it, with its imports, as `#node-program` and `#redis-program`. */
import { workerData } from "node:worker_threads";
import { adoptNetworkDefaults } from "../shared/network-defaults.ts";
import type { PortSetup } from "../shared/port.ts";
import { markExitStepDone } from "./node-server.ts";
import { NoticeSender } from "./notice-sender.ts";
import { servePort } from "./serve-port.ts";

export { servePort };

export async function runWorker(): Promise<void> {
  const setup = workerData as PortSetup;
  process.on("exit", () => {
    markExitStepDone(setup.flags, "drain");
    markExitStepDone(setup.flags, "leave");
  });
  const notices = new NoticeSender(setup.flags, (notice) => setup.port.postMessage(notice));
  process.on("warning", ({ name, message, code, detail }: Error & { code?: string; detail?: string }) => {
    // Skip warnings about Node's flags, which the application's thread has already emitted.
    if (name !== "SecurityWarning" && name !== "ExperimentalWarning")
      notices.send({ type: "warning", name, message, code, detail });
  });
  adoptNetworkDefaults(setup.network!);
  await servePort(setup);
}
