/** Freezes near-cache values, so that callers can share them safely. */

/** V8's approximate overhead per object or array, per field, and per string. */
export const objectBytes = 56;
export const fieldBytes = 12;
export const stringBytes = 16;

/**
 * Deep-freezes the value and returns its approximate size in memory. If any part can't be frozen, such as a
 * Map or a Date, freezes nothing and returns undefined.
 */
export function freezeAndMeasure(value: unknown): number | undefined {
  let sizeBytes = 0;
  // Breadth-first, visiting each object once, because values may be very deep or have circular references.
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
