/** Escapes untrusted text for output to a terminal. */

/** Characters that a terminal would interpret instead of displaying: control characters and bidirectional overrides. */
const unprintable = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Escapes those characters as JSON does, such as `\u001b`, except the ones in `kept`. */
export function printable(text: string, kept = ""): string {
  return text.replace(unprintable, (character) =>
    kept.includes(character) ? character : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
