/** The names or the values of a hash. The other column becomes empty, so the result is still a packed hash. */
import { Type } from "../../storage/extension.ts";
import { Span, spanOf } from "../../storage/span.ts";
import { Edit, PackedCursor } from "./packed.ts";

export type Column = "name" | "value";

const edit = new Edit();
const empty = new Span();

export function columnOf(fields: Span, column: Column): Span {
  edit.of(empty);
  for (const all = new PackedCursor(Type.hash, fields); all.next();) {
    if (column === "name") edit.put(all.bytes, all.from, all.valueAt);
    edit.putText(empty);
    if (column === "value") edit.put(all.bytes, all.valueAt, all.end);
  }
  return spanOf(Buffer.from(edit.bytes.subarray(0, edit.size)));
}
