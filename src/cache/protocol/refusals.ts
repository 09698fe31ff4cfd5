/** Why a partition doesn't carry a request out, in words. No other node is asked then, and none later. */
import { runOperationsMax, runSizeBytesMax } from "../operations/execute.ts";

const messages = {
  OVERLOADED: (node: string) => `node "${node}" has too many operations waiting for a partition's replicas`,
  MEMORY_FULL: (node: string) =>
    `node "${node}" or one of its replicas is out of memory, and nothing can be evicted`,
  DISK_FULL: (node: string) => `the disk of node "${node}" or one of its replicas is full`,
  OPERATION_TOO_LARGE: () =>
    `an atomic operation is limited to ${runSizeBytesMax} bytes and ${runOperationsMax} steps: split it up`,
  DEADLINE_EXCEEDED: () => "the caller's deadline has passed",
} as const;

export type RefusalCode = keyof typeof messages;

export function refusalOf(code: RefusalCode, node: string): string {
  return messages[code](node);
}
