/** Converts between RESP and Lua values, by the rules of Redis's Lua API reference. */
import { smallIntegerAt } from "../../storage/integer.ts";
import { doubleText, floatOf } from "../resp/numbers.ts";
import type { Protocol, ReplyWriter } from "../resp/writer.ts";
import { LuaType } from "./c-api.ts";
import { Cost, LimitExceeded } from "./instance.ts";
import { toInt64 } from "./integers.ts";
import type { Lua } from "./lua.ts";

const depthMax = 1_000;
const replyBytesMax = 24 * 1024 * 1024;
const commandBytesMax = 64 * 1024 * 1024;
const cr = 0x0d;

export function isErrorReply(reply: Uint8Array, at = 0): boolean {
  return reply[at] === 0x2d;
}

export function errorReply(text: string): Buffer {
  return Buffer.from(`-${oneLine(text)}\r\n`, "latin1");
}

/** Returns the stack from `first` onward as a command, or an error message. */
export function commandArguments(lua: Lua, first: number): Buffer[] | string {
  const last = lua.top;
  if (last < first) return "ERR Please specify at least one argument for this redis lib call";
  lua.charge((last - first + 1) * Cost.value);
  const args: Buffer[] = [];
  for (let i = first, sizeBytes = 0; i <= last; i++) {
    const type = lua.type(i);
    if (type === LuaType.string) args.push(lua.bytes(i));
    else if (type === LuaType.number) args.push(Buffer.from(numberText(lua.number(i)), "latin1"));
    else return "ERR Lua redis lib command arguments must be strings or integers";
    // One string can be passed thousands of times.
    sizeBytes += args.at(-1)!.length;
    if (sizeBytes > commandBytesMax) throw new LimitExceeded("memory");
  }
  return args;
}

function numberText(value: number): string {
  const magnitude = Math.abs(value);
  return magnitude > 2 ** 53 && magnitude < 2 ** 63 ? String(BigInt(value)) : doubleText(value);
}

/** Pushes a table with one field. */
export function pushTagged(lua: Lua, field: string, value: string | number): number {
  lua.pushTable();
  lua.push(value);
  lua.setField(field);
  return 1;
}

/** Pushes the reply that starts at `at`, and returns its end. */
export function pushReply(lua: Lua, reply: Buffer, at = 0): number {
  lua.reserve();
  const type = String.fromCharCode(reply[at]!);
  const from = at + 1;
  let to = from;
  while (to < reply.length && reply[to] !== cr) to++;
  if (type === "+" || type === "-")
    pushTagged(lua, type === "+" ? "ok" : "err", reply.toString("latin1", from, to));
  else if (type === ",") pushTagged(lua, "double", floatOf(reply.subarray(from, to)));
  else if (type === "#") lua.push(reply[from] === 0x74);
  else if (type === "_") lua.push(undefined);
  else {
    const number = smallIntegerAt(reply, from, to);
    if (type === ":") lua.push(Number.isNaN(number) ? Number(reply.toString("latin1", from, to)) : number);
    else if (number === -1) lua.push(false);
    else return (type === "$" || type === "=" ? pushString : pushAggregate)(lua, type, reply, to + 2, number);
  }
  return to + 2;
}

function pushString(lua: Lua, type: string, reply: Buffer, from: number, size: number): number {
  if (type === "$") lua.pushBytes(reply, from, from + size);
  else {
    lua.pushTable();
    pushTagged(lua, "format", reply.toString("latin1", from, from + 3));
    lua.pushBytes(reply, from + 4, from + size);
    lua.setField("string");
    lua.setField("verbatim_string");
  }
  return from + size + 2;
}

function pushAggregate(lua: Lua, type: string, reply: Buffer, from: number, count: number): number {
  let at = from;
  if (type === "*") {
    lua.pushTable(count);
    for (let i = 1; i <= count; i++) {
      at = pushReply(lua, reply, at);
      lua.setItem(i);
    }
    return at;
  }
  lua.pushTable();
  lua.pushTable();
  for (let i = 0; i < count; i++) {
    at = pushReply(lua, reply, at);
    if (type === "%") at = pushReply(lua, reply, at);
    else lua.push(true);
    lua.setPair();
  }
  lua.setField(type === "%" ? "map" : "set");
  return at;
}

/** Writes the value on top. `protocol` is the one that the script chose. Runs no Lua code. */
export function writeValue(lua: Lua, out: ReplyWriter, protocol: Protocol, depth = 0): void {
  const type = lua.type(-1);
  lua.charge(Cost.hostCall);
  if (type === LuaType.number) {
    const value = Math.trunc(lua.number(-1));
    out.integer(Number.isSafeInteger(value) ? value : toInt64(value));
  } else if (type === LuaType.string) out.sharedBulk(lua.bytes(-1));
  else if (type === LuaType.boolean && protocol === 3) out.boolean(lua.boolean(-1));
  else if (type === LuaType.boolean && lua.boolean(-1)) out.integer(1);
  else if (type !== LuaType.table) out.null();
  else if (depth === depthMax) out.raw(errorReply("ERR reached lua stack limit"));
  else {
    writeTable(lua, out, (index) => {
      lua.pushCopy(index);
      writeValue(lua, out, protocol, depth + 1);
      lua.pop();
    });
  }
  if (out.size > replyBytesMax) throw new LimitExceeded("reply size");
}

/** The fields that give a table another reply type, in order of precedence. */
const tags = [
  ["err", LuaType.string],
  ["ok", LuaType.string],
  ["double", LuaType.number],
  ["big_number", LuaType.string],
  ["verbatim_string", LuaType.table],
  ["map", LuaType.table],
  ["set", LuaType.table],
] as const;

function writeTable(lua: Lua, out: ReplyWriter, write: (index: number) => void): void {
  lua.reserve();
  let count = 0;
  for (; lua.getItem(count + 1) !== LuaType.nil; count++) lua.pop();
  lua.pop();
  if (lua.forEach() > count) {
    for (const [tag, type] of tags) {
      const isWritten = lua.getField(tag) === type && writeTagged(lua, out, tag, write);
      lua.pop();
      if (isWritten) return;
    }
  }
  out.array(count);
  for (let i = 1; i <= count; i++) {
    lua.getItem(i);
    write(-1);
    lua.pop();
  }
}

function writeTagged(
  lua: Lua,
  out: ReplyWriter,
  tag: (typeof tags)[number][0],
  write: (index: number) => void,
): boolean {
  lua.charge(2 * Cost.value);
  if (tag === "err") out.raw(errorReply(lua.string(-1)));
  else if (tag === "ok") out.simple(oneLine(lua.string(-1)));
  else if (tag === "double") out.double(lua.number(-1));
  else if (tag === "big_number") writeText(out, "(", oneLine(lua.string(-1)));
  else if (tag === "verbatim_string") {
    const [format, text] = [stringField(lua, "format"), stringField(lua, "string")];
    if (format === undefined || text === undefined) return false;
    writeText(out, `=${text.length + 4}\r\n${format.padEnd(3).slice(0, 3)}:`, text);
  } else {
    out[tag](lua.forEach());
    lua.forEach(() => {
      write(-2);
      if (tag === "map") write(-1);
    });
  }
  return true;
}

/** A RESP3 type that is a bulk string in RESP2. */
function writeText(out: ReplyWriter, header: string, text: string): void {
  if (out.protocol === 2) out.bulk(Buffer.from(text, "latin1"));
  else out.raw(Buffer.from(`${header}${text}\r\n`, "latin1"));
}

/** Reads a string field of the table on top of the stack. */
export function stringField(lua: Lua, name: string): string | undefined {
  const value = lua.getField(name) === LuaType.string ? lua.string(-1) : undefined;
  lua.pop();
  return value;
}

function oneLine(text: string): string {
  return text.split("\0", 1)[0]!.replace(/[\r\n]/g, " ");
}
