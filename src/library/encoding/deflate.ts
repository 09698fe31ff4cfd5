/** Runs zlib for a few values at a time. Each running call takes up to 256 KB outside the heap, whatever its value's size. */
import { promisify } from "node:util";
import { deflateRaw, inflateRaw } from "node:zlib";
import { Queue } from "../../base/queue.ts";

/** Enough to keep libuv's thread pool busy. */
const runningMax = 32;
const waiting = new Queue<() => void>();
let running = 0;

const deflateNow = promisify(deflateRaw);
const inflateNow = promisify(inflateRaw);

export function deflate(bytes: Buffer): Promise<Buffer> {
  return inTurn(() => deflateNow(bytes));
}

export function inflate(bytes: Buffer, options: { readonly maxOutputLength: number }): Promise<Buffer> {
  return inTurn(() => inflateNow(bytes, options));
}

async function inTurn(work: () => Promise<Buffer>): Promise<Buffer> {
  if (running < runningMax) running++;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    return await work();
  } finally {
    const next = waiting.shift();
    if (next === undefined) running--;
    else next();
  }
}
