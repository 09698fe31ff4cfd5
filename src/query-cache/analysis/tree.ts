/** Reads PostgreSQL's syntax trees. A node is an object with one property, whose capitalized name is its type. */
import type { Node } from "@pgsql/types";

/** The maximum nesting of objects and arrays. A join or an operator adds two levels, and a subquery about seven. */
export const depthMax = 500;

/**
 * Calls `visit` with the name and value of every property that is an object, and descends into it unless that returns false.
 * Returns false if the tree is deeper than {@link depthMax}.
 */
export function walk(tree: object, visit: (name: string, value: object) => boolean, depth = 0): boolean {
  if (depth > depthMax) return false;
  if (Array.isArray(tree)) return tree.every((item) => walk(item, visit, depth + 1));
  for (const [name, value] of Object.entries(tree))
    if (typeof value === "object" && visit(name, value) && !walk(value, visit, depth + 1)) return false;
  return true;
}

/** The parts of a qualified name. A `*` or a subscript becomes empty text, which no identifier equals. */
export function partsOf(name: readonly Node[] = []): string[] {
  return name.map((part) => ("String" in part ? part.String.sval! : ""));
}

/** A qualified name without its schema. */
export function baseNameOf(name: readonly Node[] | undefined): string {
  return partsOf(name).at(-1) ?? "";
}
