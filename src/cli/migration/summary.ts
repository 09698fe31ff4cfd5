/**
 * The report of a migration. Its size is bounded: it counts every key, but names only the first ones for each
 * reason.
 */
import { isUtf8 } from "node:buffer";
import { counted } from "../../base/counted.ts";
import { printable } from "../terminal/printable.ts";
import { formatDuration } from "../terminal/progress.ts";

const headings = {
  skipped: "Skipped",
  altered: "Copied with losses",
  mismatched: "Failed verification",
} as const;

export type ProblemKind = keyof typeof headings;

interface Problem {
  readonly kind: ProblemKind;
  readonly reason: string;
  count: number;
  readonly keys: { readonly database: number; readonly key: string }[];
}

const reasonsMax = 50;
const namesMax = 1_000;
const namesInTextMax = 20;
const nameBytesMax = 256;

export class Summary {
  readonly counts = {
    copied: 0,
    unchanged: 0,
    expired: 0,
    skipped: 0,
    altered: 0,
    verified: 0,
    mismatched: 0,
  };
  /** Errors that concern the whole migration, one sentence each. */
  readonly errors: string[] = [];
  readonly #problems = new Map<string, Problem>();
  readonly #isDryRun: boolean;

  constructor(isDryRun: boolean) {
    this.#isDryRun = isDryRun;
  }

  get isComplete(): boolean {
    return this.#problems.size === 0 && this.errors.length === 0;
  }

  note(kind: ProblemKind, cause: string, database: number, key: Buffer): void {
    // An error reply may quote its key, which makes it unique.
    const reason =
      this.#problems.size < reasonsMax || this.#problems.has(kind + cause) ? cause : "other reasons";
    const problem = this.#problems.get(kind + reason) ?? { kind, reason, count: 0, keys: [] };
    this.#problems.set(kind + reason, problem);
    this.counts[kind]++;
    if (problem.count++ < namesMax) problem.keys.push({ database, key: nameOf(key) });
  }

  toJSON(): object {
    return {
      dry_run: this.#isDryRun,
      ...this.counts,
      problems: [...this.#problems.values()],
      errors: this.errors,
    };
  }

  text(tookMs: number): string {
    const { copied, unchanged, expired, verified } = this.counts;
    const lines = [
      this.#isDryRun
        ? `Would copy ${keyCount(copied)}.`
        : `Copied ${keyCount(copied)} in ${formatDuration(tookMs)}.`,
    ];
    if (unchanged > 0) lines.push(`Already identical in the target: ${keyCount(unchanged)}.`);
    if (expired > 0) lines.push(`Expired or deleted during the copy: ${keyCount(expired)}.`);
    if (verified > 0) lines.push(`Verified ${keyCount(verified)}.`);
    for (const { kind, reason, count, keys } of this.#problems.values()) {
      lines.push(`${headings[kind]}, ${keyCount(count)}: ${reason}`);
      for (const { database, key } of keys.slice(0, namesInTextMax)) lines.push(`  [db${database}] "${key}"`);
      if (count > namesInTextMax) lines.push(`  and ${count - namesInTextMax} more`);
    }
    return [...lines, ...this.errors].map((line) => `${printable(line)}\n`).join("");
  }
}

export function keyCount(count: number): string {
  return counted(count, "key");
}

/** Binary keys are escaped as in redis-cli. */
function nameOf(key: Buffer): string {
  const start = key.subarray(0, nameBytesMax);
  const escaped = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  const name = isUtf8(key) ? start.toString() : start.toString("latin1").replace(/[^ -~]|["\\]/g, escaped);
  return key.length > nameBytesMax ? `${name}…` : name;
}
