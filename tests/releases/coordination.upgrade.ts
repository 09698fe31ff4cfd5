/** Coordination records that a release has written. `RECORD` works as in `fixtures.upgrade.ts`. */
import { join } from "node:path";
import { describe, onTestFinished, test } from "vitest";
import { expectEntries, writeEntries } from "../support/clients/numbered-entries.ts";
import { urlOf } from "../support/processes/deployment.ts";
import { Cluster, settled } from "../support/processes/node-process.ts";
import { type Backend, folder, nats, postgres } from "../support/servers/test-store.ts";
import { checkout, ringcache } from "./compatibility/dev-cluster.ts";
import {
  archive,
  copyRecords,
  expectClusters,
  temporaryFolder,
  writeClusters,
} from "./compatibility/stored-cluster.ts";
import { lastRelease, prebuild, programOf, releases } from "./releases.ts";

prebuild(lastRelease.commit);

async function startStore(backend: Backend): Promise<string> {
  const store = await backend.start();
  onTestFinished(() => store.stop());
  return store.url;
}

function record(version: string, files: string): void {
  archive(files, join(checkout, "tests/releases/compatibility/fixtures", version, "clusters.json.gz"));
}

describe.each(releases.filter(({ level }) => level >= 2))(
  "stopped clusters of $version",
  ({ version, level, commit }) => {
    test("resume from NATS", async () => {
      const [store, data] = [await startStore(nats), temporaryFolder()];
      await writeClusters(programOf(commit), store, data);
      if (level < 4 && process.env.RECORD === version) {
        await copyRecords(store, join(data, "coordination"));
        record(version, data);
      }
      await expectClusters(level, store, data);
    });

    if (level < 4) return;

    test("resume from their coordination folder", async () => {
      const files = temporaryFolder();
      await writeClusters(programOf(commit), join(files, "coordination"), files);
      if (process.env.RECORD === version) record(version, files);
      await expectClusters(level, join(files, "coordination"), files);
    });

    test("resume from their PostgreSQL schema", async () => {
      const [store, data] = [await startStore(postgres), temporaryFolder()];
      await writeClusters(programOf(commit), store, data);
      await expectClusters(level, store, data);
    });
  },
);

test.each([folder, postgres])(
  "a cluster of the last release on $name survives kills, a rollback and the upgrade",
  async (backend) => {
    const script = programOf(lastRelease.commit);
    const cluster = new Cluster(await startStore(backend), ["--partitions", "16"]);
    onTestFinished(() => cluster.end());
    const nodes = await Promise.all([0, 1].map((i) => cluster.spawn(`node-${i}`, { script }).serving()));
    await settled(nodes);
    await writeEntries(nodes[0]!, 0);
    // Each release takes over from the other after a crash, and from the other's shutdown.
    const steps = [
      { i: 0, stop: "terminate", next: undefined },
      { i: 0, stop: "kill", next: script },
      { i: 0, stop: "terminate", next: undefined },
      { i: 1, stop: "kill", next: undefined },
    ] as const;
    for (const [round, { i, stop, next }] of steps.entries()) {
      await nodes[i]![stop]();
      nodes[i] = await cluster.spawn(`node-${i}`, { script: next }).serving();
      await settled(nodes);
      await expectEntries(nodes[i], round);
      await writeEntries(nodes[1 - i]!, round + 1);
    }
    await ringcache(checkout, ["upgrade", "--finish", "--url", urlOf(nodes[0]!)]);
    await expectEntries(nodes[0]!, steps.length);
  },
);
