/** Text from elsewhere, as it may be written to a terminal. */

/** What a terminal would obey instead of showing it: control characters, and those that turn the direction of the text. */
const commands = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Writes them as JSON does, such as `\u001b`; those in `kept` stay. */
export function printable(text: string, kept = ""): string {
  return text.replace(commands, (character) =>
    kept.includes(character) ? character : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
