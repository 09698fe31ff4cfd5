/** Error messages for requests that a partition refuses. These refusals are final: the router doesn't retry them. */
import type { RingcacheError } from "../../base/errors.ts";
import { exemptShare } from "../../config/config.ts";
import { atomicBatchOperationsMax, atomicBatchSizeBytesMax } from "../../engine/operations/execute.ts";

const exemptFull = `entries that are exempt from eviction have reached their limit of ${100 * exemptShare}% of max memory`;

const messages = {
  OVERLOADED: (node: string) => `node "${node}" has too many operations waiting in a partition`,
  MEMORY_FULL: (node: string) =>
    `node "${node}" or one of its replicas is out of memory, and nothing can be evicted`,
  EXEMPT_FULL: (node: string) => `${exemptFull} on node "${node}" or one of its replicas`,
  DISK_FULL: (node: string) => `the disk of node "${node}" or one of its replicas is full`,
  OPERATION_TOO_LARGE: () =>
    `an atomic operation is limited to ${atomicBatchSizeBytesMax} bytes and ${atomicBatchOperationsMax} steps: split it up`,
  DEADLINE_EXCEEDED: () => "the caller's deadline has passed",
} as const;

export type RefusalCode = keyof typeof messages;

export function refusalOf(code: RefusalCode, node: string): string {
  return messages[code](node);
}

export function errorCodeOf(code: RefusalCode): RingcacheError["code"] {
  return code === "EXEMPT_FULL" ? "MEMORY_FULL" : code;
}

/** Whether it is the MEMORY_FULL of the exempt share. */
export function isExemptFull({ code, message }: RingcacheError): boolean {
  return code === "MEMORY_FULL" && message.startsWith(exemptFull);
}
