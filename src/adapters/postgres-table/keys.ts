/** Gives each key one spelling, because two spellings would be two entries for one row. */
import { dateOf } from "../../base/runtime.ts";

/** Returns PostgreSQL's spelling of a key, or undefined if the column can't hold it. */
type Spelling = (key: string, lengthMax: number) => string | undefined;

function integerOf(key: string, bits = Infinity): string | undefined {
  // A decimal digit takes less than 4 bits.
  if (key.length < Math.min(bits, 64) / 4 && /^[1-9]\d*$/.test(key)) return key;
  if (!/^[+-]?\d{1,1000}$/.test(key)) return undefined;
  const value = BigInt(key);
  return bits === Infinity || BigInt.asIntN(bits, value) === value ? `${value}` : undefined;
}

function stringOf(key: string, lengthMax: number): string | undefined {
  const isTooLong = key.length > lengthMax && [...key].length > lengthMax;
  return key === "" || key.includes("\0") || isTooLong ? undefined : key;
}

const uuid = /^\{?([\da-f]{8})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{12})\}?$/;
const date = /^(?!0000)\d{4}-\d\d-\d\d$/;

/** By the type of the primary key. */
export const spellings: Readonly<Record<string, Spelling>> = {
  smallint: (key) => integerOf(key, 16),
  integer: (key) => integerOf(key, 32),
  bigint: (key) => integerOf(key, 64),
  numeric: (key) => integerOf(key.replace(/\.0*$/, "")),
  text: stringOf,
  "character varying": stringOf,
  bpchar: (key, lengthMax) => stringOf(key.replace(/(?<! ) +$/, ""), lengthMax),
  uuid: (key) => uuid.exec(key.toLowerCase())?.slice(1).join("-"),
  date: (key) => (date.test(key) && dateOf(key).toJSON()?.startsWith(key) ? key : undefined),
};
