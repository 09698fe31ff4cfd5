/** The scripts that a node's clients can run by SHA-1. */
import { createHash } from "node:crypto";
import { isKnownScript } from "../../engine/operations/scripts/scripts.ts";
import { type Span, spanOf } from "../../storage/span.ts";
import type { CommandDefinitions } from "../execution/command-definition.ts";
import { type Engine, limitError } from "../lua/engine.ts";
import { bullMqAdvice, isBullMqScript } from "../registry/bullmq.ts";
import { type Analysis, analyze } from "./analysis.ts";
import type { ThreadReason } from "./runners/coroutine-runner.ts";
import { parseShebang } from "./shebang.ts";

const scriptBytesMax = 512 * 1024;
const poolBytesMax = 8 * 1024 * 1024;
const entryOverheadBytes = 1024;

export interface Script extends Analysis {
  /** Why an earlier run needed a worker thread. Later calls use it to skip attempts that would be rolled back. */
  threadReason?: ThreadReason | undefined;
  readonly sha: string;
  readonly shaBytes: Span;
  readonly source: Span;
  /** Undefined without a shebang. */
  readonly flags: readonly string[] | undefined;
}

/** Empty for a text that is too long to be a script. */
export function shaOf(text: Buffer): string {
  return text.length > scriptBytesMax ? "" : createHash("sha1").update(text).digest("hex");
}

export class ScriptCache {
  readonly #engine: Engine;
  readonly #definitions: CommandDefinitions;
  /** Two pools, so that generated EVAL texts can't evict the scripts of SCRIPT LOAD. */
  #evaluated = new ScriptPool();
  #loaded = new ScriptPool();

  constructor(engine: Engine, definitions: CommandDefinitions) {
    this.#engine = engine;
    this.#definitions = definitions;
  }

  get size(): number {
    return this.#loaded.size + this.#evaluated.size;
  }

  get(sha: string): Script | undefined {
    return this.#loaded.get(sha) ?? this.#evaluated.get(sha);
  }

  /**
   * Returns the script or an error message. A `peer` has compiled the script already, so the engine needn't
   * be loaded.
   */
  add(sha: string, text: Buffer, origin: "eval" | "load" | "peer"): Script | string {
    const known = this.get(sha);
    if (known !== undefined && origin === "eval") return known;
    const script = known ?? this.#parse(sha, text, origin === "peer" || isKnownScript(sha));
    if (typeof script === "string") return script;
    this.#evaluated.delete(sha);
    (origin === "eval" ? this.#evaluated : this.#loaded).add(script);
    return script;
  }

  clear(): void {
    this.#evaluated = new ScriptPool();
    this.#loaded = new ScriptPool();
  }

  #parse(sha: string, text: Buffer, isValid: boolean): Script | string {
    if (text.length > scriptBytesMax) return limitError("size");
    if (isBullMqScript(text)) return `ERR ${bullMqAdvice}`;
    const parsed = parseShebang(text);
    if (typeof parsed === "string") return parsed;
    // Copies that don't keep the request's buffer or a shared pool alive.
    const source = spanOf(new Uint8Array(parsed.source));
    const shaBytes = spanOf(Buffer.alloc(sha.length, sha));
    const error = isValid ? undefined : this.#engine.check(sha, source);
    return (
      error ?? { sha, shaBytes, source, flags: parsed.flags, ...analyze(parsed.source, this.#definitions) }
    );
  }
}

/** Evicts in insertion order, with a second chance for scripts in use. */
class ScriptPool {
  readonly #entries = new Map<string, { readonly script: Script; isUsed: boolean }>();
  #sizeBytes = 0;

  get size(): number {
    return this.#entries.size;
  }

  get(sha: string): Script | undefined {
    const entry = this.#entries.get(sha);
    if (entry !== undefined) entry.isUsed = true;
    return entry?.script;
  }

  add(script: Script): void {
    this.delete(script.sha);
    for (const [sha, oldest] of this.#entries) {
      if (this.#sizeBytes + sizeOf(script) <= poolBytesMax) break;
      this.delete(sha);
      if (oldest.isUsed) this.#append(oldest.script);
    }
    this.#append(script);
  }

  delete(sha: string): void {
    const entry = this.#entries.get(sha);
    if (entry !== undefined) this.#sizeBytes -= sizeOf(entry.script);
    this.#entries.delete(sha);
  }

  #append(script: Script): void {
    this.#entries.set(script.sha, { script, isUsed: false });
    this.#sizeBytes += sizeOf(script);
  }
}

function sizeOf({ source }: Script): number {
  return entryOverheadBytes + source.length;
}
