import { expect, onTestFinished, test } from "vitest";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { MemoryTransport } from "../peers/memory-transport.ts";
import { silentLog } from "../telemetry/log.ts";
import { CacheNode } from "./node.ts";

function clusterWith(backups: number) {
  const store = new MemoryStore(runtime);
  const transport = new MemoryTransport(runtime);
  const join = async (node: string, zone: string): Promise<CacheNode> => {
    const cache = await CacheNode.start({
      config: { ...defaultNodeConfig, node, zone, backups, partitions: 2, peerHost: "h", advertiseHost: "h" },
      coordination: new MemoryCoordination(store),
      runtime,
      transport,
      log: silentLog,
    });
    onTestFinished(() => cache.close());
    return cache;
  };
  return join;
}

test.each([[["", "", ""]], [["a", "a", "a"]], [["a", "b", "a"]]])(
  "status warns until the members in zones %j are enough for two replicas",
  async (zones) => {
    const join = clusterWith(2);
    const warnings = [];
    for (const [i, zone] of zones.entries()) warnings.push((await join(`node-${i}`, zone)).status().warnings);
    expect(warnings).toEqual([
      [],
      ["partitions have too few replicas, because --backups 2 needs 3 members"],
      [],
    ]);
  },
);
