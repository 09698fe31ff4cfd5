/**
 * Loads the command's CommonJS chunks, and keeps their V8 bytecode on disk for the next start. Node's own compile cache
 * omits the functions that V8 compiles at their first call. This one is written after they have run.
 *
 * The cache is optional: a file that is missing, damaged, outdated or unwritable only makes a start slower.
 */
import { lstatSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, resolve } from "node:path";
import { cachedDataVersionTag } from "node:v8";
import { Script } from "node:vm";
import { crc32 } from "node:zlib";
import { processOwner, temporaryFolder } from "../base/machine.ts";

/** A cache file starts with the CRC-32 of the source and of the bytecode. V8 itself checks only the source's length. */
const headerBytes = 8;

interface Module {
  exports: unknown;
}
type Wrapper = (module: Module, require: (id: string) => unknown, filename: string) => void;

interface Unsaved {
  readonly file: string;
  readonly script: Script;
  readonly sourceChecksum: number;
}

export class CompileCache {
  /** Undefined if the cache is disabled or unusable. */
  readonly #folder: string | undefined;
  readonly #modules = new Map<string, unknown>();
  readonly #unsaved: Unsaved[] = [];

  /** Follows Node's variables `NODE_COMPILE_CACHE`, which replaces the temporary folder, and `NODE_DISABLE_COMPILE_CACHE`. */
  constructor(env: NodeJS.ProcessEnv) {
    this.#folder = env.NODE_DISABLE_COMPILE_CACHE
      ? undefined
      : privateFolderIn(env.NODE_COMPILE_CACHE || temporaryFolder());
  }

  /** Like `require` for an absolute path. The chunks that it requires are loaded in the same way, and form no cycle. */
  load(path: string): unknown {
    if (!this.#modules.has(path)) {
      const module: Module = { exports: {} };
      const requirePackage = createRequire(path);
      const require = (id: string): unknown =>
        id.startsWith("./") ? this.load(resolve(dirname(path), id)) : requirePackage(id);
      (this.#compile(path).runInThisContext() as Wrapper)(module, require, path);
      this.#modules.set(path, module.exports);
    }
    return this.#modules.get(path);
  }

  /** Saves the chunks that had no valid cache file. Call it before changing a V8 option, which invalidates bytecode. */
  save(): void {
    for (const { file, script, sourceChecksum } of this.#unsaved.splice(0)) {
      const draft = `${file}.${process.pid}`;
      attempt(() => {
        const bytecode = script.createCachedData();
        const header = Buffer.alloc(headerBytes);
        header.writeUInt32LE(sourceChecksum, 0);
        header.writeUInt32LE(crc32(bytecode), 4);
        writeFileSync(draft, Buffer.concat([header, bytecode]), { mode: 0o600 });
        renameSync(draft, file);
      });
      attempt(() => rmSync(draft, { force: true }));
    }
  }

  #compile(path: string): Script {
    const source = readFileSync(path);
    // The build emits only ASCII.
    const code = `(function (module, require, __filename) {${source.toString("latin1")}\n})`;
    if (this.#folder === undefined) return new Script(code, { filename: path });
    const variant = crc32([path, process.version, process.arch, cachedDataVersionTag()].join(" "));
    const file = join(this.#folder, `${basename(path)}-${variant.toString(16)}`);
    const sourceChecksum = crc32(source);
    const cachedData = attempt(() => bytecodeIn(file, sourceChecksum));
    const script = new Script(code, { filename: path, cachedData });
    if (cachedData === undefined || script.cachedDataRejected)
      this.#unsaved.push({ file, script, sourceChecksum });
    return script;
  }
}

function bytecodeIn(file: string, sourceChecksum: number): Buffer | undefined {
  const content = readFileSync(file);
  const bytecode = content.subarray(headerBytes);
  const isValid = content.readUInt32LE(0) === sourceChecksum && content.readUInt32LE(4) === crc32(bytecode);
  return isValid ? bytecode : undefined;
}

/** Bytecode is executed, so the folder is used only if no other user can write to it. */
function privateFolderIn(parent: string): string | undefined {
  // Windows has no user IDs, and a temporary folder for each user.
  const uid = processOwner();
  const folder = join(parent, `ringcache-compile-cache-${uid ?? "user"}`);
  // Either may exist. A recursive `mkdirSync` never returns on a file system that answers ENOENT, such as /proc.
  for (const path of [parent, folder]) attempt(() => mkdirSync(path, { mode: 0o700 }));
  return attempt(() => {
    const stats = lstatSync(folder);
    const isPrivate = uid === undefined || (stats.uid === uid && (stats.mode & 0o022) === 0);
    return stats.isDirectory() && isPrivate ? folder : undefined;
  });
}

function attempt<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}
