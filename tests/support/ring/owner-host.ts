import { UndoMemory } from "../../../src/engine/keyspace/undo-log.ts";
import type { OwnerHost } from "../../../src/node/partition/owned-partition.ts";

/** A node without limits. */
export function testHost(nodeId: string, overrides: Partial<OwnerHost> = {}): OwnerHost {
  return {
    nodeId,
    isMemoryFull: () => false,
    isDiskFull: () => false,
    exemptRoomBytes: () => Number.POSITIVE_INFINITY,
    written() {},
    undoMemory: new UndoMemory(),
    unlocked() {},
    replicaBroken() {},
    internalError() {},
    ...overrides,
  };
}
