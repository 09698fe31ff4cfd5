/**
 * JSON that returns a value as it was given, or refuses it. The text has a JSON form of each type that it knows, and
 * `type-list.ts` records those types. A value without them has the text of `JSON.stringify`.
 */
import { Classes } from "./classes.ts";
import { hasTypeList } from "./type-list.ts";
import { TypeRecorder } from "./type-recorder.ts";
import { TypeRestorer } from "./type-restorer.ts";

/** Up to this size, bytes have the form that `JSON.stringify` gives a Buffer. Larger ones are in base64. */
const listedBytesMax = 1_024;

/** Throws VALUE_TOO_LARGE, and a TypeError for a value that would come back altered. */
export function stringifyTyped(value: unknown, classes = Classes.none, listsAllBytes = false): string {
  if (value === undefined) throw new TypeError("it is undefined");
  const recorder = new TypeRecorder(classes, listsAllBytes ? Infinity : listedBytesMax);
  const json = recorder.jsonOf(value, "");
  recorder.requireRoom(0);
  return JSON.stringify(json) + recorder.lists;
}

/** Throws if the text isn't JSON, doesn't match its type lists, or has an instance of an unlisted class. */
export function parseTyped(text: string, classes = Classes.none): unknown {
  const json: unknown = JSON.parse(text);
  return hasTypeList(text) ? new TypeRestorer(text, classes).valueOf(json) : json;
}
