/** Reports progress while a node loads its data from disk: as a bar on a terminal, and in NOT_READY errors. */

import { counted } from "../../base/counted.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { NodeSlot } from "../../node/node-slot.ts";
import { describeLoading, type LoadProgress } from "../../node/persistence/disk-load-tracker.ts";
import type { LogSink } from "../terminal/log-sink.ts";
import { isTerminal, Progress } from "../terminal/progress.ts";

const pollMs = 200;
const mib = 1024 ** 2;

/** See `DataOptions.loading`. */
type ProgressSource = () => LoadProgress | undefined;

export function explainLoading(slot: NodeSlot, getProgress: ProgressSource): void {
  slot.explain(() => {
    const progress = getProgress();
    return progress && describeLoading(progress);
  });
}

/** Does nothing without a terminal. `log` writes to the same terminal, so the bar is cleared before each line. */
export async function showLoading(
  getProgress: ProgressSource,
  log: LogSink,
  runtime: Runtime,
): Promise<void> {
  const { stderr, env } = process;
  if (!isTerminal(stderr, env) || getProgress()?.totalBytes === 0) return;
  const progress = new Progress({ stream: stderr, runtime, env });
  log.before = () => progress.clear();
  for (let read = getProgress(); read !== undefined; read = getProgress()) {
    const { entries, readBytes, totalBytes } = read;
    const text = `MB read from the disk, ${counted(entries, "entry", "entries")}`;
    progress.step({ done: Math.floor(readBytes / mib), total: Math.ceil(totalBytes / mib), text });
    await sleep(runtime, pollMs);
  }
  progress.clear();
}
