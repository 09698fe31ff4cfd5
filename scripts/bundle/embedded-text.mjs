// @ts-check
/**
 * Embeds code as text, which an application's bundler neither loses nor rewrites. The text keeps its lines and records
 * its position in the package, so a stack frame names the file and line that contain the statement.
 */

const positionMarker = 'filename: "POSITION_IN_PACKAGE"';

/** @param {string} text */
export const templateOf = (text) => `\`${text.replace(/\\|`|\$\{/g, "\\$&")}\``;

/**
 * An object literal with `code`, and with the options `filename` and `lineOffset` of `vm.compileFunction` once the
 * file has been passed to {@link withPositions}.
 *
 * @param {string} code
 */
export const embedded = (code) => `{\n${positionMarker},\ncode: ${templateOf(`\n${code}\n`)} }`;

/**
 * @param {string} fileName Relative to `dist`.
 * @param {string} text The file's final text.
 */
export function withPositions(fileName, text) {
  // The code starts on the line after its marker.
  const positionAt = (/** @type {number} */ index) =>
    `filename: "ringcache/dist/${fileName}", lineOffset: ${index + 1}`;
  return text
    .split("\n")
    .map((line, index) => line.replace(positionMarker, () => positionAt(index)))
    .join("\n");
}

/** @type {import("rolldown").Plugin} */
export const embeddedPositions = {
  name: "embedded-positions",
  generateBundle(_, bundle) {
    for (const file of Object.values(bundle)) {
      if (file.type === "chunk") file.code = withPositions(file.fileName, file.code);
    }
  },
};
