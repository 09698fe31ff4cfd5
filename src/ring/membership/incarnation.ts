/** An incarnation is 16 hexadecimal digits. The first ten identify the process, and stay the same when it is fenced. */
import type { Runtime } from "../../base/runtime.ts";

const processDigits = 10;
const counterDigits = 6;

/** The first incarnation is random, because a restarted node doesn't remember its previous one. */
export function newIncarnation(runtime: Runtime): string {
  return runtime.randomBytes((processDigits + counterDigits) / 2).toString("hex");
}

/** The incarnation under which a fenced node rejoins. */
export function nextIncarnation(fenced: string): string {
  const counter = (Number.parseInt(fenced.slice(processDigits), 16) + 1) % 16 ** counterDigits;
  return fenced.slice(0, processDigits) + counter.toString(16).padStart(counterDigits, "0");
}

export function isSameProcess(a: string, b: string): boolean {
  return a.slice(0, processDigits) === b.slice(0, processDigits);
}
