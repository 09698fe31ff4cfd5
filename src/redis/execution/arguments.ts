/** Reading the arguments of requests. */

/** Decodes as latin1, which is enough because arguments are compared only with ASCII keywords. */
export function textOf(bytes: Buffer): string {
  return bytes.toString("latin1");
}

/** Parses `ON` or `OFF`, or the given alternatives, ignoring case. */
export function switchOf(bytes: Buffer, on = "on", off = "off"): boolean | undefined {
  const text = textOf(bytes).toLowerCase();
  return text === on ? true : text === off ? false : undefined;
}
