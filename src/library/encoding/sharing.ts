/** Values that many callers may have at once. */

/** What V8 takes for an object or a list, for each of its fields, and for a string beside its characters, about. */
const objectBytes = 56;
const fieldBytes = 12;
const stringBytes = 16;

/**
 * Freezes the value with all that is in it, and returns about how many bytes it takes in memory. Undefined: something in it can't be frozen, such as a Map or a
 * Date, and nothing was.
 */
export function share(value: unknown): number | undefined {
  let sizeBytes = 0;
  // Visited in the order in which they are found, each once: values may be as deep as they are long, and have circles.
  const objects = new Set<object>();
  const visit = (one: unknown): void => {
    if (typeof one === "string") sizeBytes += stringBytes + one.length;
    else if ((typeof one === "object" && one !== null) || typeof one === "function") objects.add(one);
  };
  visit(value);
  for (const object of objects) {
    if (!isPlain(object)) return undefined;
    const fields: unknown[] = Array.isArray(object) ? object : Object.values(object);
    sizeBytes += objectBytes + fieldBytes * fields.length;
    for (const field of fields) visit(field);
  }
  for (const object of objects) Object.freeze(object);
  return sizeBytes;
}

function isPlain(object: object): boolean {
  const prototype = Object.getPrototypeOf(object) as unknown;
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null;
}
