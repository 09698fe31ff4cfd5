/** Reports the writes that may not have arrived when the process ends. */
import { counted } from "../../base/counted.ts";
import { type ExitHandler, warnAtExit } from "../../process/process-exit.ts";
import type { NodeHandle } from "../node/node-handle.ts";
import type { UnsentRequests } from "./unsent-requests.ts";

interface Writer {
  readonly handle: Pick<NodeHandle, "log" | "writes">;
  readonly unsent: UnsentRequests;
}

/** Returns an exit handler that calls `finish` (given for a node on its own thread), then reports lost writes. */
export function withLostWriteReport({ handle, unsent }: Writer, finish?: ExitHandler): ExitHandler {
  const { log, writes } = handle;
  let hasReported = false;
  const report = (count: number): void => {
    if (count === 0 || hasReported) return;
    hasReported = true;
    const what = counted(count, "write");
    const message = `the process is ending without a confirmation of at least ${what}, which may be lost: await writes or cache.close() before exiting`;
    log.warn({ event: "writes-unconfirmed", writes: count }, message);
    warnAtExit({ message });
  };
  return (step, timeoutMs) => {
    const failedBefore = writes.failed;
    finish?.(step, timeoutMs);
    report(writes.pending + writes.failed - failedBefore + unsent.count);
    // Later `exit` listeners may still start writes, which would be lost.
    if (step === "leave") writes.onBegin = () => report(1);
  };
}
