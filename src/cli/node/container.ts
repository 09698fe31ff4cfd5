/** The container size that `docs/operations/sizing.md` gives for a server, and the default limits that follow from it. */
import { bounds } from "../../config/bounds.ts";
import { defaultBuffersBytesMax } from "../../net/buffer-budget.ts";
import { CommandError } from "../args/command-error.ts";

const mebibyte = 1024 * 1024;
/** The allocator's overhead on entries. */
const entriesFactor = 1.1;
/** Code, heap and garbage. */
const processBytes = 200 * mebibyte;
/** What a server that is both full and busy may take besides. */
const marginBytes = 100 * mebibyte;
/** Just below 256 million bytes, which is `256M` in Kubernetes. */
const containerBytesMin = 240 * mebibyte;
/** A smaller container gets the smallest buffers. */
const smallContainerBytes = 384 * mebibyte;
const entriesBytesMin = 16 * mebibyte;

export function containerBytesFor(maxMemoryBytes: number, maxBuffersBytes: number): number {
  return entriesFactor * maxMemoryBytes + maxBuffersBytes + processBytes;
}

/** 0 leaves the limit to `buffersBytesOf`. */
export function defaultMaxBuffersBytes(availableBytes: number): number {
  return availableBytes < smallContainerBytes ? bounds.bytesMin.maxBuffers : 0;
}

/** Half of the available memory, or less if the rest of the process needs more. Throws a CommandError. */
export function defaultMaxMemoryBytes(availableBytes: number, maxBuffersBytes: number): number {
  const buffersBytes = maxBuffersBytes || defaultBuffersBytesMax;
  const neededBytes = containerBytesMin + buffersBytes - bounds.bytesMin.maxBuffers;
  if (availableBytes < neededBytes) {
    const [available, needed] = [availableBytes, neededBytes].map((bytes) => Math.floor(bytes / mebibyte));
    throw new CommandError(
      `A server needs at least ${needed} MiB of memory, but its container or machine has ${available} MiB. ` +
        "Give it more, or set --max-memory and --max-buffers to limits that fit.",
      2,
    );
  }
  const leftBytes = availableBytes - containerBytesFor(0, buffersBytes);
  // A small container can't afford the whole margin.
  const entriesBytes = Math.max(leftBytes - marginBytes, leftBytes / 2) / entriesFactor;
  // Automatic buffers grow to a quarter of the entries, which takes at most a third of the margin.
  return Math.floor(Math.min(Math.max(entriesBytes, entriesBytesMin), availableBytes / 2));
}
