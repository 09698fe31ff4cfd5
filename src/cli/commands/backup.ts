import { counted } from "../../base/counted.ts";
import { keepAlive } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import { BackupWriter } from "../../disk/backup-file.ts";
import { StoreMemory } from "../../storage/memory.ts";
import { openTarget } from "../client/backup-files.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { readPartition } from "../client/read-partition.ts";
import { RetryPolicy } from "../client/retry-policy.ts";
import { formatDuration, Progress } from "../terminal/progress.ts";
import { formatBytes } from "../terminal/status-view.ts";

/** `ringcache backup FILE|-`: saves all entries of the cluster. */
export async function backup(context: ClientContext): Promise<number> {
  const [path = ""] = context.operands;
  const target = await openTarget(path, context);
  const release = keepAlive();
  const { runtime, terminal } = context;
  const progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  const fromMs = runtime.monotonicMs();
  try {
    const saved = await save(context, new BackupWriter(target.file), progress);
    await target.done();
    progress.clear();
    const { entries, partitions, sizeBytes } = saved;
    const tookMs = runtime.monotonicMs() - fromMs;
    const what = `${counted(entries, "entry", "entries")} of ${counted(partitions, "partition")}, ${formatBytes(sizeBytes)}`;
    // The standard output may be the backup itself.
    const out = target.isStdout ? context.err : context.out;
    const data = { entries, partitions, size_bytes: sizeBytes };
    await printResult({ ...context, out }, data, `Saved ${what} in ${formatDuration(tookMs)}.\n`);
    return 0;
  } catch (error) {
    await target.abandon();
    throw error;
  } finally {
    progress.clear();
    release();
  }
}

interface Saved {
  readonly entries: number;
  readonly partitions: number;
  readonly sizeBytes: number;
}

/** Saves one partition at a time: the next is requested only after the current one is written. */
async function save(context: ClientContext, writer: BackupWriter, progress: Progress): Promise<Saved> {
  const { runtime } = context;
  const reading = { runtime, retries: new RetryPolicy(context), memory: new StoreMemory() };
  let entries = 0;
  let partitions = 1;
  for (let partition = 0; partition < partitions; partition++) {
    const atMs = runtime.wallMs();
    const { begin, exported } = await readPartition(partition, reading);
    if (partition === 0) {
      partitions = begin.partitions;
      await writer.begin({ platform: begin.platform, partitions, release: thisRelease.release, atMs });
    }
    const { about } = exported;
    await writer.add(partition, atMs, Buffer.from(JSON.stringify(about)), exported.images());
    exported.clear();
    entries += about.entries;
    const text = `partitions, ${counted(entries, "entry", "entries")}, ${formatBytes(writer.sizeBytes)}`;
    progress.step({ done: partition + 1, total: partitions, text });
  }
  await writer.end();
  return { entries, partitions, sizeBytes: writer.sizeBytes };
}
