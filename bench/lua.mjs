/**
 * A fixed-window rate limiter that has no native implementation, against a real redis-server, driven as in `redis.mjs`.
 * Each argument and `redis.call` crosses between WebAssembly and JavaScript.
 */
import { createHash } from "node:crypto";
import { load, pair, startRedisServer } from "./redis.mjs";
import { measure } from "./support/compare.mjs";
import { startNats, startServer } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const script = [
  "local hits = redis.call('INCR', KEYS[1])",
  "if hits == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end",
  "return {hits <= tonumber(ARGV[2]) and 1 or 0, redis.call('PTTL', KEYS[1])}",
].join(" ");
const sha = createHash("sha1").update(script).digest("hex");
const command = ["EVALSHA", sha, "1", "limit:__rand_int__", "600000", "100"];

/** @param {Parameters<typeof measure>[1]} plan */
export async function run(plan) {
  const nats = await startNats();
  const options = ["--platform", "lua", "--redis", "127.0.0.1:0", "--backups", "0", "--max-memory", "1gb"];
  const started = await startServer(nats.url, "node-1", options);
  await settled(started.port, 1);
  const redis = await startRedisServer();
  const node = { port: started.redisPort, processes: [started.worker] };
  const reference = { port: redis.port, processes: [redis] };
  for (const server of [node, reference])
    await load(server, { command: ["SCRIPT", "LOAD", script], pipeline: 1, requests: 1_000 });
  const results = [];
  for (const pipeline of [1, 16]) {
    const subject = (server) => ({
      servers: server.processes,
      processes: server.processes,
      run: (seconds) => load(server, { command, pipeline, seconds }),
    });
    const measured = await measure({ node: subject(node), redis: subject(reference) }, plan);
    results.push(
      ...pair(`rate limiter, pipeline ${pipeline}, against Redis`, measured.node, measured.redis, null, 0.5),
    );
  }
  return results;
}
