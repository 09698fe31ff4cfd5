/**
 * An HTTP load generator that does as little as possible, so that the server is the bottleneck. Requests are
 * pre-encoded, and only the status and length of a response are checked. One request is in flight per
 * connection.
 */
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { connect as connectSecurely } from "node:tls";
import { closedLoop } from "../support/closed-loop.mjs";
import { serve } from "../support/serve.mjs";

const statusOk = Buffer.from("HTTP/1.1 200");
const headersEnd = Buffer.from("\r\n\r\n");

/** Connection pools by target. They stay open across rounds. */
const pools = new Map();

class Connection {
  #socket;
  #done;
  /** A partially received response. Nearly all responses arrive in one chunk. */
  #held;
  /** The size of the previous response. A response of the same size needs no header parsing. */
  #answerBytes;

  static open(port, ca) {
    return new Promise((resolve, reject) => {
      const opened = () => resolve(new Connection(socket));
      const address = { port, host: "127.0.0.1", noDelay: true };
      const socket =
        ca === undefined ? connect(address, opened) : connectSecurely({ ...address, ca }, opened);
      socket.once("error", reject);
    });
  }

  constructor(socket) {
    this.#socket = socket;
    socket.on("data", (chunk) => this.#data(chunk));
    socket.on("error", (error) => this.#done?.(error));
    socket.on("close", () => this.#done?.(new Error("the server closed a connection")));
  }

  ask(request, done) {
    this.#done = done;
    this.#socket.write(request);
  }

  #data(chunk) {
    const bytes = this.#held === undefined ? chunk : Buffer.concat([this.#held, chunk]);
    const size = sizeOf(bytes, this.#answerBytes);
    if (bytes.length < size) {
      this.#held = bytes;
      return;
    }
    this.#held = undefined;
    this.#answerBytes = size;
    const done = this.#done;
    this.#done = undefined;
    if (bytes.length > size) done?.(new Error("received more than one response"));
    else if (bytes.compare(statusOk, 0, statusOk.length, 0, statusOk.length) !== 0) {
      done?.(new Error(`not a 200: ${bytes.toString("latin1")}`));
    } else done?.();
  }
}

/** The size of the whole answer; infinite while its headers aren't complete. */
function sizeOf(bytes, usual) {
  // The size matches the previous response, so assume the same headers and a complete body.
  if (bytes.length === usual) return usual;
  const end = bytes.indexOf(headersEnd);
  if (end === -1) return Number.POSITIVE_INFINITY;
  const length = /\r\ncontent-length: *(\d+)/i.exec(bytes.toString("latin1", 0, end));
  if (length === null) throw new Error("the response has no Content-Length");
  return end + headersEnd.length + Number(length[1]);
}

serve({
  /**
   * Opens `connections` to a local server, which will get requests for `paths` round-robin. Uses TLS if
   * `caFile` is given.
   */
  async open(name, port, paths, connections, caFile) {
    const ca = caFile ? readFileSync(caFile) : undefined;
    const requests = paths.map((path) =>
      Buffer.from(`GET ${path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`),
    );
    const pool = await Promise.all(Array.from({ length: connections }, () => Connection.open(port, ca)));
    pools.set(name, { requests, free: pool });
  },
  run(name, seconds) {
    const { requests, free } = pools.get(name);
    let next = 0;
    const issue = (done) => {
      const connection = free.pop();
      const request = requests[next];
      next = next + 1 === requests.length ? 0 : next + 1;
      connection.ask(request, (error) => {
        free.push(connection);
        done(error);
      });
    };
    return closedLoop(issue, free.length, seconds);
  },
});
