/** Writes a data folder, a backup and a users file with a release, and checks their entries. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { expect } from "vitest";
import { connect, type DevCluster, ringcache, startDev } from "./dev-cluster.ts";

export const password = "fixture-password";
/** One set of entries is in checkpoints, the other only in the journal of a crashed node. */
const phases = ["stopped", "killed"] as const;
const bytes = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
const expiresAtSeconds = Date.UTC(2200, 0) / 1_000;
/** Large enough to be stored in fragments. */
const largeHash = Object.fromEntries(Array.from({ length: 1_000 }, (_, i) => [`field-${i}`, `value-${i}`]));

export async function writeStoredFiles(release: string, target: string): Promise<void> {
  for (const phase of phases) {
    const dev = await startDev(release, ["--data", join(target, "data"), "--fsync", "always"]);
    await writeEntries(dev, phase);
    if (phase === "stopped") await forceCheckpoints(dev, join(target, "data", "node-1", "parts"));
    else await ringcache(release, ["backup", join(target, "backup"), "--url", dev.url]);
    dev.program.signal(phase === "killed" ? "SIGKILL" : "SIGTERM");
    await dev.program.exited;
  }
  // Neither holds data, and both are recreated at startup.
  for (const name of ["reserve", "lock"])
    rmSync(join(target, "data", "node-1", name), { recursive: true, force: true });
  for (const user of [
    ["ops", "admin"],
    ["reader", "read", "--keys", "shop:*"],
  ]) {
    await ringcache(release, ["user", "add", ...user, "--users", join(target, "users.txt")], password);
  }
}

/** Grows the journal until both partitions have a checkpoint. */
async function forceCheckpoints(dev: DevCluster, folder: string): Promise<void> {
  const redis = connect(dev);
  const filler = Buffer.alloc(1024 * 1024);
  const checkpoints = async (): Promise<number> => {
    await redis.pipeline().set("a", filler).set("b", filler).del("a", "b").exec();
    return readdirSync(folder).filter((name) => name.endsWith(".ckpt")).length;
  };
  await expect.poll(checkpoints, { timeout: 60_000 }).toBe(2);
  await redis.quit();
}

/** The filler makes the journal large, so the fixture's data files are stored compressed. */
export function compressData(target: string): void {
  for (const file of dataFilesOf(target)) {
    writeFileSync(`${file}.gz`, gzipSync(readFileSync(file)));
    rmSync(file);
  }
}

export function decompressData(target: string): void {
  for (const file of dataFilesOf(target)) {
    writeFileSync(file.replace(/\.gz$/, ""), gunzipSync(readFileSync(file)));
    rmSync(file);
  }
}

function dataFilesOf(target: string): string[] {
  const entries = readdirSync(join(target, "data"), { recursive: true, withFileTypes: true });
  return entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name));
}

async function writeEntries(dev: DevCluster, phase: string): Promise<void> {
  const redis = connect(dev);
  await redis.set(`${phase}:bytes`, bytes);
  await redis.set(`${phase}:expiring`, "grüße", "EXAT", expiresAtSeconds);
  await redis.set(`${phase}:deleted`, "x");
  await redis.del(`${phase}:deleted`);
  await redis.hset(`${phase}:hash`, { a: "1", b: "2" });
  await redis.call("HEXPIREAT", `${phase}:hash`, expiresAtSeconds, "FIELDS", 1, "a");
  await redis.hset(`${phase}:large`, largeHash);
  await redis.rpush(`${phase}:list`, "a", "b", "c");
  await redis.lpop(`${phase}:list`);
  await redis.sadd(`${phase}:set`, "a", "b");
  await redis.zadd(`${phase}:sorted`, 2, "a", 1.5, "b");
  for (const tag of [`${phase}:tagged`, `${phase}:invalidated`]) {
    expect((await fetch(`${dev.url}/entries/${tag}?tag=${tag}`, { method: "PUT", body: "v" })).status).toBe(
      200,
    );
  }
  await invalidate(dev, `${phase}:invalidated`);
  await redis.quit();
}

export async function expectEntries(dev: DevCluster): Promise<void> {
  const redis = connect(dev);
  for (const phase of phases) {
    expect(await redis.keys(`${phase}:*`)).toHaveLength(8);
    expect(await redis.getBuffer(`${phase}:bytes`)).toEqual(bytes);
    expect(await redis.ttl(`${phase}:bytes`)).toBe(-1);
    expect(await redis.get(`${phase}:expiring`)).toBe("grüße");
    // A restore sends TTLs, so an expiry moves by the duration of the request.
    const expiry = expect.closeTo(expiresAtSeconds, -2);
    expect(await redis.expiretime(`${phase}:expiring`)).toEqual(expiry);
    expect(await redis.hgetall(`${phase}:hash`)).toEqual({ a: "1", b: "2" });
    expect(await redis.call("HEXPIRETIME", `${phase}:hash`, "FIELDS", 2, "a", "b")).toEqual([expiry, -1]);
    expect(await redis.hgetall(`${phase}:large`)).toEqual(largeHash);
    expect(await redis.lrange(`${phase}:list`, 0, -1)).toEqual(["b", "c"]);
    expect((await redis.smembers(`${phase}:set`)).sort()).toEqual(["a", "b"]);
    expect(await redis.zrange(`${phase}:sorted`, 0, -1, "WITHSCORES")).toEqual(["b", "1.5", "a", "2"]);
    expect(await redis.mget(`${phase}:deleted`, `${phase}:invalidated`, `${phase}:tagged`)).toEqual([
      null,
      null,
      "v",
    ]);
    await invalidate(dev, `${phase}:tagged`);
    expect(await redis.get(`${phase}:tagged`)).toBeNull();
  }
}

async function invalidate({ url }: DevCluster, tag: string): Promise<void> {
  expect((await fetch(`${url}/invalidate`, { method: "POST", body: JSON.stringify({ tag }) })).status).toBe(
    200,
  );
}
