/** The known values with which a condition compares a column: literals and parameters. */
import type * as Sql from "@pgsql/types";
import { baseNameOf } from "./tree.ts";

/** A parameter as `pg` sends it. A Buffer has PostgreSQL's binary format. */
export type Parameter = string | Buffer | null;

export interface Operand {
  /** A literal's text, or a parameter's number. */
  readonly source: string | number;
  /** The operand is an array, and the column is compared with its elements. */
  readonly isArray: boolean;
}

/** The most values in one comparison. More wouldn't fit into an entry's tags. */
const valuesMax = 50;
const literalLengthMax = 256;
/** A cast to one of these types preserves the value, unless it has a modifier such as a length. */
const losslessType = /^(int[248]|uuid|bool|text|varchar)$/;
const element = String.raw`"(?:[^"\\]|\\.)*"|(?!null[,}])[\w-]+`;
const flatArray = new RegExp(`^\\{(?:(?:${element})(?:,|(?=\\}$))){0,${valuesMax}}\\}$`, "is");
const elements = new RegExp(element, "gis");

/** The values on the right side of `=`, `IN` or `= ANY`. Undefined unless all are known. */
export function operandsOf(kind: Sql.A_Expr["kind"], node: Sql.Node): Operand[] | undefined {
  const isAny = kind === "AEXPR_OP_ANY";
  const list =
    isAny && "A_ArrayExpr" in node ? node.A_ArrayExpr.elements : "List" in node ? node.List.items : undefined;
  const isArray = isAny && list === undefined;
  const sources = (list ?? [node]).map((item) => sourceOf(item, isArray));
  if (sources.length > valuesMax || sources.includes(undefined)) return undefined;
  return sources.map((source) => ({ source: source!, isArray }));
}

/** A literal's text or a parameter's number. Rejects NULL: `transform_null_equals` turns `= NULL` into `IS NULL`. */
function sourceOf(given: Sql.Node, isArray: boolean): string | number | undefined {
  const { arg: node = given, typeName: type } = "TypeCast" in given ? given.TypeCast : {};
  if (type && (type.typmods || !losslessType.test(baseNameOf(type.names)))) return undefined;
  if (type?.arrayBounds && !isArray) return undefined;
  if ("ParamRef" in node) return node.ParamRef.number;
  if (!("A_Const" in node)) return undefined;
  const { ival, boolval, fval, sval } = node.A_Const;
  if (ival !== undefined) return String(ival.ival ?? 0);
  if (boolval !== undefined) return String(boolval.boolval ?? false);
  const text = fval === undefined ? sval?.sval : /^-?[1-9]\d*$/.exec(fval.fval!)?.[0];
  return text !== undefined && text.length <= literalLengthMax ? text : undefined;
}

/** The operand's values for these parameters, or undefined if they can't be determined. A null parameter has none. */
export function valuesOf(
  { source, isArray }: Operand,
  parameters: readonly Parameter[],
): string[] | undefined {
  const text = typeof source === "number" ? parameters[source - 1] : source;
  if (typeof text !== "string") return text === null ? [] : undefined;
  if (!isArray) return [text];
  if (!flatArray.test(text)) return undefined;
  return (text.match(elements) ?? []).map((item) =>
    item[0] === '"' ? item.slice(1, -1).replace(/\\(.)/gs, "$1") : item,
  );
}
