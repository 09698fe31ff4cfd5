/** The program of a node's thread. The build embeds it, with all its imports, as `#node-program`. */
import { workerData } from "node:worker_threads";
import { markLeft } from "./node-server.ts";
import { type PortSetup, servePort } from "./serve-port.ts";

const setup = workerData as PortSetup;
process.on("exit", () => markLeft(setup.flags));
const notices = servePort(setup);
process.on("warning", ({ name, message, code }: NodeJS.ErrnoException) => {
  notices.send({ type: "warning", name, message, code });
});
