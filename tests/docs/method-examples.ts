/**
 * The `@example` tags of the library's doc comments, read from the built type declarations. `examples.test.ts` runs each on
 * an empty cache, and compares a line's value with the expression in its comment.
 */
import { textOf } from "../../site/pages.ts";
import { declarationOf } from "./api-page.ts";

const declared = (name: string, module: string) => declarationOf(name, textOf(`build/${module}.d.ts`));

function examplesOf(declarations: readonly { name: string; example: string }[]): Record<string, string> {
  return Object.fromEntries(declarations.flatMap(({ name, example }) => (example ? [[name, example]] : [])));
}

/** Those of `Cache` call `cache`. */
export const methodExamples = examplesOf(declared("Cache", "library/cache").members);

/** Those of `BackedCache` call `backed`. */
export const backedExamples = examplesOf(declared("BackedCache", "library/backed/backed-cache").members);

export const functionExamples = examplesOf([
  declared("sharedCache", "library/shared-cache"),
  declared("backedCache", "adapters/store"),
]);
