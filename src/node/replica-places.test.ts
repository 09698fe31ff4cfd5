import { expect, onTestFinished, test, vi } from "vitest";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { MemoryTransport } from "../peers/memory-transport.ts";
import { silentLog } from "../telemetry/log.ts";
import { CacheNode } from "./node.ts";

function clusterWith(backups: number) {
  const store = new MemoryStore(runtime);
  const transport = new MemoryTransport(runtime);
  const warn = vi.fn();
  const join = async (node: string, zone: string): Promise<CacheNode> => {
    const cache = await CacheNode.start({
      config: { ...defaultNodeConfig, node, zone, backups, partitions: 2, peerHost: "h", advertiseHost: "h" },
      coordination: new MemoryCoordination(store),
      runtime,
      transport,
      log: { ...silentLog, warn },
    });
    onTestFinished(() => cache.close());
    return cache;
  };
  return { join, warn };
}

test("status and the log warn while all members are in one zone", async () => {
  const { join, warn } = clusterWith(1);
  expect((await join("a", "east")).status().warnings).toEqual([]);
  expect((await join("b", "east")).status().warnings).toEqual([
    expect.stringContaining("no partition has a replica"),
  ]);
  expect(warn).toHaveBeenCalledWith(expect.objectContaining({ event: "single-zone" }), expect.any(String));
  expect((await join("c", "west")).status().warnings).toEqual([]);
});

test.each([
  { zones: ["", "", ""], needed: ["3 members"] },
  { zones: ["a", "b", "a", "b"], needed: ["3 members", "as many members outside each zone"] },
])("status warns while the members in zones $zones can't hold two replicas", async ({ zones, needed }) => {
  const { join } = clusterWith(2);
  const warnings = [];
  for (const [i, zone] of zones.entries()) warnings.push((await join(`node-${i}`, zone)).status().warnings);
  const expected = needed.map((what) => [
    `partitions have too few replicas, because --backups 2 needs ${what}`,
  ]);
  expect(warnings).toEqual([[], ...expected, []]);
});
