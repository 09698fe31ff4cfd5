// @ts-check
/**
 * Gives each node a number, a hue and a pattern, which it keeps while the page is open. Consecutive nodes
 * differ in both hue and pattern, and the first sixty have unique combinations.
 */

export const hueCount = 10;
export const patternCount = 6;

/** @typedef {{ number: number, hue: number, pattern: number }} Identity */

/** @type {Map<string, Identity>} */
const identities = new Map();

/** @param {string} id @returns {Identity} */
export function identityOf(id) {
  let identity = identities.get(id);
  if (identity === undefined) {
    const k = identities.size;
    identity = { number: k + 1, hue: k % hueCount, pattern: (k + Math.floor(k / 30)) % patternCount };
    identities.set(id, identity);
  }
  return identity;
}

/**
 * Numbers nodes that appear together in natural name order: node-2 before node-10.
 * @param {readonly string[]} ids
 */
export function assignIdentities(ids) {
  for (const id of [...ids].sort((a, b) => a.localeCompare(b, "en", { numeric: true }))) identityOf(id);
}

/** The dash styles of chart lines, by pattern. @type {readonly (readonly number[])[]} */
export const dashes = [[], [7, 3], [2, 3], [10, 3, 2, 3], [14, 5], [5, 2, 1, 2, 1, 2]];

/** The SVG pattern that overlays a node's hue. Pattern 0 is plain. */
export function patternFill(/** @type {Identity} */ { pattern }) {
  return pattern === 0 ? "none" : `url(#pattern-${pattern})`;
}
