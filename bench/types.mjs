/**
 * Hashes, sets and sorted sets against a real redis-server, in alternating rounds of `redis-benchmark` as in
 * `redis.mjs`. It reads or writes one field in a million five-field hashes, and uses small sets and sorted
 * sets. `memory` measures the size of those hashes.
 */

import { info, load, pair, startRedisServer } from "./redis.mjs";
import { compare, measure } from "./support/compare.mjs";
import { startNats, startServer } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const hashCount = 1_000_000;
const value = "v".repeat(20);
const hash = "hash:__rand_int__";
const commands = {
  HSET: ["HSET", hash, "field3", value],
  HGET: ["HGET", hash, "field3"],
  SADD: ["SADD", "set:__rand_int__", "member:__rand_int__"],
  ZADD: ["ZADD", "sorted:__rand_int__", "__rand_int__", "member:__rand_int__"],
  ZRANGE: ["ZRANGE", "sorted:__rand_int__", "0", "9"],
};

export async function run(plan) {
  const nats = await startNats();
  const options = ["--platform", "types", "--redis", "127.0.0.1:0", "--backups", "0", "--max-memory", "2gb"];
  const started = await startServer(nats.url, "node-1", options);
  await settled(started.port, 1);
  const redis = await startRedisServer();
  const node = { port: started.redisPort, processes: [started.worker] };
  const reference = { port: redis.port, processes: [redis] };
  const results = [await memory(node, reference)];
  for (const pipeline of [1, 16]) {
    for (const [name, command] of Object.entries(commands)) {
      const subject = (server) => ({
        servers: server.processes,
        processes: server.processes,
        run: (seconds) => load(server, { command, pipeline, seconds }),
      });
      const measured = await measure({ node: subject(node), redis: subject(reference) }, plan);
      results.push(
        ...pair(`${name}, pipeline ${pipeline}, against Redis`, measured.node, measured.redis, 0.9, 0.85),
      );
    }
  }
  return results;
}

/** Memory per hash. Keys are random, so both servers end up with nearly, but not exactly, the same number. */
async function memory(...servers) {
  const fields = [1, 2, 3, 4, 5].flatMap((i) => [`field${i}`, value]);
  const taken = [];
  for (const server of servers) {
    const before = await info(server.port, "used_memory");
    await load(server, { command: ["HSET", hash, ...fields], pipeline: 16, requests: 2 * hashCount });
    const perHash = ((await info(server.port, "used_memory")) - before) / (await info(server.port, "keys"));
    taken.push([{ hashesPerMegabyte: 1e6 / perHash }]);
  }
  const [subject, baseline] = taken;
  const name = "five-field hashes per megabyte of memory, against Redis";
  return compare({ name, unit: "hashes", field: "hashesPerMegabyte", subject, baseline, target: 1 });
}
