/**
 * Well-behaved clients that verify the value of every key. They run in a separate process, so that their
 * latency reflects the cluster and not the hostile clients' process. Arguments: `httpPort:redisPort` of each
 * node. Commands on stdin: `begin` and `end`, each answered by one line of JSON.
 */
import { Agent, request } from "node:http";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { Redis } from "ioredis";

const entries = 3_000;
const valueBytes = 1_000;
const thinkMs = 25;

const endpoints = process.argv.slice(2).map((ports) => {
  const [http, redis] = ports.split(":").map(Number);
  return { http, redisPort: redis, agent: new Agent({ keepAlive: true }), redis: new RedisClient(redis) };
});

let isWatching = false;
let operations = 0;
let longestMs = 0;
let errors = [];

/** Sends one command at a time on one connection, and reconnects if that is lost. */
function RedisClient(port) {
  let socket;
  let waiting;
  let received = "";
  const open = () => {
    socket = connect({ port, host: "127.0.0.1", noDelay: true });
    socket.setEncoding("latin1");
    socket.on("data", (text) => {
      received += text;
      const end = received.indexOf("\r\n");
      const length = received[0] === "$" ? Number(received.slice(1, end)) : -1;
      const size = end + 2 + (length < 0 ? 0 : length + 2);
      if (end === -1 || received.length < size) return;
      const reply = length < 0 ? received.slice(0, end) : received.slice(end + 2, size - 2);
      received = received.slice(size);
      waiting?.resolve(reply);
    });
    const lost = (error) => {
      waiting?.reject(error ?? new Error("the connection was closed"));
      socket = undefined;
      received = "";
    };
    socket.on("error", lost);
    socket.on("close", () => lost());
  };
  this.command = async (...args) => {
    if (socket === undefined) open();
    const answer = new Promise((resolve, reject) => {
      waiting = { resolve, reject };
    });
    socket.write(`*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`);
    return answer;
  };
}

function http(endpoint, method, path, body) {
  return new Promise((resolve, reject) => {
    const req = request(
      { port: endpoint.http, host: "127.0.0.1", agent: endpoint.agent, method, path },
      (res) => {
        let text = "";
        res.setEncoding("utf8").on("data", (chunk) => {
          text += chunk;
        });
        res.on("error", reject);
        res.on("end", () => resolve(`${res.statusCode} ${text}`));
      },
    );
    req.on("error", reject);
    req.end(body);
  });
}

const keyOf = (i) => `bystander:${i}`;
const contentOf = (i) => `${keyOf(i)};`.repeat(valueBytes).slice(0, valueBytes);
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function timed(what, operate) {
  const startMs = performance.now();
  let fault;
  try {
    fault = await operate();
  } catch (error) {
    fault = String(error);
  }
  if (!isWatching) return;
  operations++;
  longestMs = Math.max(longestMs, performance.now() - startMs);
  if (fault !== undefined && errors.length < 20) errors.push(`${what}: ${fault.slice(0, 200)}`);
}

const isRight = (answer, right) => (right ? undefined : `answered ${answer.slice(0, 150)}`);

/**
 * One client per node and protocol. It reads the preloaded entries and writes its own key, which a Redis
 * client also reads back.
 */
async function client(endpoint, number, protocol) {
  for (let i = number; ; i++) {
    const key = i % entries;
    const own = `own:${protocol}:${number}`;
    if (protocol === "http") {
      await timed(`GET ${keyOf(key)}`, async () => {
        const answer = await http(endpoint, "GET", `/get?key=${keyOf(key)}`);
        return isRight(answer, answer.startsWith("200 ") && answer.includes(contentOf(key)));
      });
      await timed(`POST ${own}`, async () => {
        const answer = await http(endpoint, "POST", "/set", JSON.stringify({ key: own, value: String(i) }));
        return isRight(answer, answer.startsWith("200 "));
      });
    } else {
      await timed(`GET ${keyOf(key)}`, async () => {
        const answer = await endpoint.redis.command("GET", keyOf(key));
        return isRight(answer, answer === contentOf(key));
      });
      await timed(`SET ${own}`, async () => {
        const answer = await endpoint.redis.command("SET", own, String(i));
        return isRight(answer, answer === "+OK");
      });
      await timed(`GET ${own}`, async () => {
        const answer = await endpoint.redis.command("GET", own);
        return isRight(answer, answer === String(i));
      });
    }
    await pause(thinkMs);
  }
}

/** Reads all entries, spread over the nodes, and returns those that are missing or changed. */
async function missing() {
  const numbers = Array.from({ length: entries }, (_, i) => i);
  const lost = [];
  for (const [n, { redisPort }] of endpoints.entries()) {
    const share = numbers.filter((i) => i % endpoints.length === n);
    const redis = new Redis(redisPort, "127.0.0.1", { retryStrategy: () => null });
    const values = await redis.mget(share.map(keyOf)).catch((error) => share.map(() => error));
    redis.disconnect();
    for (const [at, i] of share.entries())
      if (values[at] !== contentOf(i)) lost.push(`${keyOf(i)}: ${String(values[at]).slice(0, 100)}`);
  }
  return lost;
}

const loader = new Redis(endpoints[0].redisPort, "127.0.0.1");
await Promise.all(Array.from({ length: entries }, (_, i) => loader.set(keyOf(i), contentOf(i))));
await loader.quit();
endpoints.forEach((endpoint, i) => {
  void client(endpoint, i, "http");
  void client(endpoint, i, "redis");
});
console.log(JSON.stringify({ entries }));

for await (const line of createInterface({ input: process.stdin })) {
  if (line === "begin") {
    [operations, longestMs, errors] = [0, 0, []];
    isWatching = true;
    console.log("{}");
  } else if (line === "end") {
    // A short attack can fall between two operations.
    while (operations === 0) await pause(thinkMs);
    isWatching = false;
    const lost = await missing();
    console.log(
      JSON.stringify({ operations, longestMs, errors, lost: lost.slice(0, 10), lostCount: lost.length }),
    );
  }
}
process.exit(0);
