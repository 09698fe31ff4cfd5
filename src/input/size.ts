import { machineMemoryBytes } from "../base/machine.ts";

const size = /^(?:(\d{1,16}) ?(?:b|bytes)?|(\d{1,15}|\d{0,15}\.\d{1,9}) ?([kmgt])i?b?)$/;
const percentage = /^(\d{1,2}(?:\.\d{1,9})?) ?%$/;

/**
 * Bytes from `512mb`, `512M`, `1 GiB`, `1048576`, or `50%` (1 to 90) of the machine's or container's memory; NaN if invalid.
 * Every unit is a power of 1024.
 */
export function parseSizeBytes(given: string): number {
  const text = given.trim().toLowerCase();
  const percent = Number(percentage.exec(text)?.[1]);
  if (percent >= 1 && percent <= 90) return Math.floor((machineMemoryBytes() * percent) / 100);
  const [, plain, amount, prefix = "b"] = size.exec(text) ?? [];
  const bytes = Math.round(Number(plain ?? amount) * 1024 ** "bkmgt".indexOf(prefix));
  return Number.isSafeInteger(bytes) ? bytes : Number.NaN;
}
