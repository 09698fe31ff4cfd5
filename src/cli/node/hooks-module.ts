/** Loads the module of `--hooks`. */
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { messageOf } from "../../base/errors.ts";
import { nearest } from "../../config/options.ts";
import { type CacheHooks, nodeHooksOf } from "../../library/node/hook-cache.ts";
import type { NodeHooks } from "../../node/hook-access.ts";
import { checkedHooks } from "../../ring/member-options.ts";
import { CommandError } from "../args/command-error.ts";

export type ImportModule = (url: string) => Promise<unknown>;

type Exports = CacheHooks<unknown> & { readonly default?: Exports };

/** Returns no hooks for an empty path. Throws a {@link CommandError}. */
export async function loadHooks(
  path: string,
  importModule: ImportModule = (url) => import(url),
): Promise<NodeHooks> {
  if (path === "") return {};
  try {
    const loaded = (await importModule(pathToFileURL(resolve(path)).href)) as Exports;
    // Node.js doesn't detect every export of a CommonJS module.
    const all = { ...loaded.default, ...loaded };
    const { onOwn, onRelease, whenHookFails, serializer = "string" } = all;
    if (onOwn === undefined && onRelease === undefined)
      throw new Error("it exports neither onOwn nor onRelease");
    for (const hook of ["onOwn", "onRelease"] as const) {
      const misspelled = all[hook] === undefined && Object.keys(all).find((name) => nearest(name, [hook]));
      if (misspelled && misspelled !== hook)
        throw new Error(`it exports ${misspelled}; did you mean ${hook}?`);
    }
    return nodeHooksOf(checkedHooks({ onOwn, onRelease, whenHookFails, serializer }));
  } catch (error) {
    throw new CommandError(`Can't load --hooks ${path}: ${messageOf(error)}`, 2);
  }
}
