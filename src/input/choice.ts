/** Booleans and enumerations. Case, surrounding whitespace, `-` and `_` are ignored. */

/** Each word stands for whichever other word of its group is a valid choice. */
const synonyms: readonly (readonly string[])[] = [
  ["true", "1", "yes", "y", "on"],
  ["false", "0", "no", "n", "off", "none", "never"],
  ["silent", "off", "none"],
  ["warn", "warning"],
  ["human", "text", "pretty"],
  // Redis's `maxmemory-policy`. Its other policies have no equivalent.
  ["lru", "allkeyslru"],
  ["none", "noeviction"],
];

function normalized(word: string): string {
  return word
    .trim()
    .toLowerCase()
    .replace(/(?<=\w)[-_]/g, "");
}

/** The choice that `given` names; undefined if it names none. */
export function parseChoice<const T extends string>(given: unknown, choices: readonly T[]): T | undefined {
  if (typeof given !== "string") return undefined;
  const word = normalized(given);
  return (
    choices.find((choice) => normalized(choice) === word) ??
    choices.find((choice) => synonyms.some((group) => group.includes(word) && group.includes(choice)))
  );
}

export function parseBoolean(given: unknown): boolean | undefined {
  if (typeof given === "boolean") return given;
  const word = parseChoice(given, ["true", "false"]);
  return word === undefined ? undefined : word === "true";
}
