/** Writes two clusters to a coordination store with a release, and checks that this tree resumes them. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { expect, onTestFinished } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { oldestPeer, thisRelease } from "../../../src/config/release.ts";
import { connectStore } from "../../../src/ring/open-coordination.ts";
import { baseKeys } from "../../../src/ring/partition-map/map-bases.ts";
import { readEntries } from "../../../src/ring/recovery/stored-cluster.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { expectEntries, writeEntries } from "../../support/clients/numbered-entries.ts";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";

const ids = ["node-1", "node-2"];

/** Removed when the test ends. */
export function temporaryFolder(): string {
  const path = mkdtempSync(join(tmpdir(), "ringcache-stored-"));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

/** Starts a cluster with data folders in `data`, and one that has nothing but its state in the store. */
async function start(store: string, data: string, script?: string) {
  const cluster = new Cluster(store, ["--partitions", "4"]);
  onTestFinished(() => cluster.end());
  const spawn = (id: string, ...args: string[]): Promise<NodeProcess> =>
    cluster.spawn(id, { script, args }).serving();
  const [diskless, ...durable] = await Promise.all([
    spawn("node-1", "--platform", "diskless"),
    ...ids.map((id) => spawn(id, "--data", join(data, id), "--fsync", "always")),
  ]);
  await settled(durable);
  return { cluster, diskless, durable };
}

/** The durable cluster ends in a crash, and the other one in a shutdown. */
export async function writeClusters(script: string, store: string, data: string): Promise<void> {
  const { cluster, diskless, durable } = await start(store, data, script);
  await writeEntries(durable[0]!, 1);
  await diskless.terminate();
  await cluster.end();
}

export async function expectClusters(level: number, store: string, data: string): Promise<void> {
  const { diskless, durable } = await start(store, data);
  await expectEntries(durable[1]!, 1);
  for (const node of [diskless, ...durable]) {
    expect((await node.status()).feature_level).toBe(thisRelease.level);
    // A cluster that had not read the store would restore its map from a disk, or begin with epoch 1.
    expect(node.events("table-restored")).toEqual([]);
    expect((await node.status()).epoch).toBeGreaterThan(1);
  }
  for (const nodes of [[diskless], durable]) {
    const raisedFrom = nodes.flatMap((node) => node.events("feature-level").map(({ before }) => before));
    const steps = [level, oldestPeer.level].filter((from) => from < thisRelease.level);
    expect(new Set(raisedFrom)).toEqual(new Set(steps));
  }
  expect(ids.flatMap((id) => readdirSync(join(data, id, "attic")))).toEqual([]);
}

/** Copies both clusters' records from NATS to a coordination folder, so that a test can read them without a server. */
export async function copyRecords(url: string, path: string): Promise<void> {
  const common = { nats: {}, runtime: systemRuntime, log: silentLog };
  const source = await connectStore({ ...common, address: { kind: "nats", url } });
  const target = await connectStore({ ...common, address: { kind: "folder", path } });
  for (const name of ["cache-platform", "diskless"].flatMap((one) => [`${one}-ring`, `${one}-members`])) {
    const [from, to] = [await source.openBucket(name), await target.openBucket(name)];
    const bases = await Promise.all(baseKeys.map((key) => from.get(key)));
    for (const entry of [...bases, ...(await readEntries(from))])
      if (entry) await to.create(entry.key, entry.value);
  }
  await Promise.all([source.close(), target.close()]);
}

/** Packs a folder into one file, because a coordination folder has a `.gitignore` that excludes all of it. */
export function archive(folder: string, target: string): void {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== "reserve")
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((file) => [relative(folder, file), readFileSync(file, "base64")]);
  writeFileSync(target, gzipSync(JSON.stringify(Object.fromEntries(files))));
}

export function extract(source: URL, folder: string): void {
  const files: Record<string, string> = JSON.parse(String(gunzipSync(readFileSync(source))));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true, mode: 0o700 });
    writeFileSync(join(folder, name), content, { encoding: "base64", mode: 0o600 });
  }
}
