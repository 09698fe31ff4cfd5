/**
 * Populates a server over the Redis protocol, then measures GET latency while data moves. GETs are sent at a
 * fixed rate, without waiting for earlier replies.
 */
import { randomBytes } from "node:crypto";
import { connect } from "node:net";
import { serve } from "../support/serve.mjs";

const perSecond = 500;
/** The pipeline size while populating a server. */
const batchBytes = 256 * 1024;
/** Values are slices of this buffer at different offsets, so they are incompressible. */
const noise = randomBytes(1024 * 1024);

let entries = 0;
let valueBytes = 0;
let endpoints = [];
let latenciesMs = [];
let timer;
let failure;

const keyAt = (i) => `entry:${String(i).padStart(8, "0")}`;

/** The requests that store the entries from `i` on, `count` of them. */
function setsOf(i, count) {
  const head = `*3\r\n$3\r\nSET\r\n$${keyAt(0).length}\r\n`;
  const middle = `\r\n$${valueBytes}\r\n`;
  const oneBytes = head.length + keyAt(0).length + middle.length + valueBytes + 2;
  const requests = Buffer.allocUnsafeSlow(count * oneBytes);
  for (let at = 0; at < requests.length; i++) {
    at += requests.write(`${head}${keyAt(i)}${middle}`, at, "latin1");
    const from = (i * 7919) % (noise.length - valueBytes);
    at += noise.copy(requests, at, from, from + valueBytes);
    at += requests.write("\r\n", at, "latin1");
  }
  return requests;
}

/**
 * Connects to a server whose replies must all start with `beginning` and be `answerBytes` long. Calls
 * `answered` for each.
 */
function open(port, beginning, answerBytes, answered) {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: "127.0.0.1", noDelay: true }, () => resolve(socket));
    let at = 0;
    socket.on("error", reject);
    socket.on("data", (bytes) => {
      for (let from = 0; from < bytes.length;) {
        if (at === 0 && !beginning.startsWith(bytes.toString("latin1", from, from + beginning.length))) {
          failure ??= `unexpected reply: ${bytes.toString("latin1", from, from + 80)}`;
          socket.destroy();
          return;
        }
        const taken = Math.min(answerBytes - at, bytes.length - from);
        from += taken;
        at = (at + taken) % answerBytes;
        if (at === 0) answered();
      }
    });
  });
}

class Endpoint {
  #sentAtMs = [];
  #socket;

  async open(port) {
    const beginning = `$${valueBytes}\r\n`;
    const answerBytes = beginning.length + valueBytes + 2;
    this.#socket = await open(port, beginning, answerBytes, () => {
      latenciesMs.push(performance.now() - this.#sentAtMs.shift());
    });
    return this;
  }

  get() {
    const key = keyAt(Math.floor(Math.random() * entries));
    this.#sentAtMs.push(performance.now());
    this.#socket.write(`*2\r\n$3\r\nGET\r\n$${key.length}\r\n${key}\r\n`);
  }

  close() {
    this.#socket.destroy();
  }
}

serve({
  /** Stores values of that size as the entries `[from, to)`. Later gets ask for those up to `to`. */
  async fill(port, from, to, sizeBytes) {
    entries = to;
    valueBytes = sizeBytes;
    let missing = to - from;
    let onProgress = () => {};
    const socket = await open(port, "+OK", 5, () => {
      missing--;
      onProgress();
    });
    socket.on("close", () => onProgress());
    const untilRemaining = (most) =>
      new Promise((resolve, reject) => {
        onProgress = () => {
          if (failure !== undefined) reject(new Error(failure));
          else if (missing <= most) resolve();
        };
        onProgress();
      });
    const atOnce = Math.ceil(batchBytes / sizeBytes);
    for (let i = from; i < to; i += atOnce) {
      socket.write(setsOf(i, Math.min(atOnce, to - i)));
      // Keep two batches in flight.
      await untilRemaining(to - i);
    }
    await untilRemaining(0);
    socket.destroy();
  },
  /** Starts sending GETs to this server. */
  async start(port) {
    latenciesMs = [];
    endpoints = [await new Endpoint().open(port)];
    const fromMs = performance.now();
    let asked = 0;
    timer = setInterval(() => {
      const due = ((performance.now() - fromMs) * perSecond) / 1_000;
      for (; asked < due; asked++) endpoints[asked % endpoints.length].get();
    }, 1);
  },
  /** From now on every other get is for this server. */
  async add(port) {
    endpoints.push(await new Endpoint().open(port));
  },
  /** Stops the GETs. Throws if any got an unexpected reply. */
  stop() {
    clearInterval(timer);
    for (const endpoint of endpoints) endpoint.close();
    if (failure !== undefined) throw new Error(failure);
    const sorted = latenciesMs.sort((a, b) => a - b);
    const at = (share) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
    return { gets: sorted.length, p99Ms: at(0.99) };
  },
});
