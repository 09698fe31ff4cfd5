/** PostgreSQL reads the clock when it converts text such as `now` or `today` to a date or time. */
import type * as Sql from "@pgsql/types";
import { baseNameOf } from "./tree.ts";

const word = /(?<![a-z])(now|today|tomorrow|yesterday)(?![a-z])/i;
const temporalType = /^(date|time|timestamp(tz)?|(date|ts|tstz)(multi)?range)$/;
const temporalFunction = /^(date|date_trunc|timezone|to_date|to_timestamp)$/;

export const relativeTimeRefusal = "a literal or parameter may be a date relative to the current time";

/** In an array or range, quotes and backslashes can split a word. */
export function mayBeRelativeTime(text: string): boolean {
  return word.test(text) || word.test(text.replace(/["\\]/g, ""));
}

/** If the node converts something to a date or time, and that may be text other than a literal or parameter, returns it. */
export function convertedToTime(name: string, node: object): Sql.Node | undefined {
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
