/** Reads and writes through the HTTP API of a server on this machine, over persistent connections. */
import { Agent, request } from "node:http";

const smallValue = "v".repeat(100);
const agent = new Agent({ keepAlive: true, maxSockets: 1_000 });

/** @type {(port: number, key: string) => Promise<void>} */
export function get(port, key) {
  return ask({ port, method: "GET", path: `/get?key=${key}` });
}

/** @type {(port: number, key: string, value?: string) => Promise<void>} */
export function post(port, key, value = smallValue) {
  return ask({ port, method: "POST", path: "/set" }, JSON.stringify({ key, value }));
}

/** @type {(options: import("node:http").RequestOptions, body?: string) => Promise<void>} */
function ask(options, body) {
  return new Promise((resolve, reject) => {
    const asked = request({ host: "127.0.0.1", agent, ...options }, (answer) => {
      let text = "";
      answer.on("data", (chunk) => {
        text += chunk;
      });
      answer.on("error", reject);
      answer.on("end", () => {
        // 404 is expected until the key's first write.
        if (answer.statusCode === 200 || answer.statusCode === 404) resolve();
        else reject(new Error(`${options.method} ${options.path}: ${answer.statusCode} ${text}`));
      });
    });
    asked.on("error", reject);
    asked.end(body);
  });
}
