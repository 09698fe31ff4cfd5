/** PostgreSQL reads the clock when it converts text such as `now` or `today` to a date or time. */
import type * as Sql from "@pgsql/types";
import { baseNameOf } from "./tree.ts";

const relativeTimeWord = /(?<![a-z])(now|today|tomorrow|yesterday)(?![a-z])/i;
const temporalType = /^(date|time|timestamp(tz)?|(date|ts|tstz)(multi)?range)$/;
const temporalFunction = /^(date|date_trunc|timezone|to_date|to_timestamp)$/;

export const relativeTimeRefusal = "a literal or parameter may be a date relative to the current time";

/** Also searches without quotes and backslashes, which can split a word in an array or range literal. */
export function mayBeRelativeTime(text: string): boolean {
  return relativeTimeWord.test(text) || relativeTimeWord.test(text.replace(/["\\]/g, ""));
}

/** The input of a conversion to a date or time. Undefined for a literal, a parameter or a date function's result. */
export function timeConversionInput(name: string, node: object): Sql.Node | undefined {
  if (name !== "TypeCast" && name !== "FuncCall") return undefined;
  const { typeName, funcname, arg, args = [arg] } = node as Sql.TypeCast & Sql.FuncCall;
  const [input] = args;
  if (input === undefined || args.length > 1 || !temporalType.test(baseNameOf(typeName?.names ?? funcname)))
    return undefined;
  const isSafe =
    "A_Const" in input ||
    "ParamRef" in input ||
    ("FuncCall" in input && temporalFunction.test(baseNameOf(input.FuncCall.funcname)));
  return isSafe ? undefined : input;
}
