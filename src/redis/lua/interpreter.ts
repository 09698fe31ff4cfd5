/** A sandboxed Lua instance with its compiled scripts. Its methods throw when a limit is exceeded. */
import type { Span } from "../../storage/span.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { bitLibrary } from "./bit.ts";
import { LuaType, Status } from "./c-api.ts";
import { cjsonLibrary } from "./cjson.ts";
import { cmsgpackLibrary } from "./cmsgpack.ts";
import { errorReply, stringField, writeValue } from "./conversions.ts";
import type { InstanceOptions } from "./instance.ts";
import { widenIntegers } from "./integers.ts";
import { JsonSettings } from "./json-settings.ts";
import { Lua } from "./lua.ts";
import { randomLibrary } from "./random.ts";
import { type Current, hideSuspension, isRaised, pushResults, redisLibrary } from "./redis-library.ts";
import type { Run, Thread } from "./run.ts";
import { freezeGlobals, openStandardLibraries, ReadOnlyTables } from "./sandbox.ts";
import { structLibrary } from "./struct.ts";

const compiledMax = 1_000;
const argumentTables = ["KEYS", "ARGV"];

export class Interpreter {
  readonly lua: Lua;
  /** Suspended runs refer to this, so that they keep no discarded instance in memory. */
  readonly #id = Symbol();
  readonly #globals: number;
  /** References to functions by SHA-1, oldest first. */
  readonly #compiled = new Map<string, number>();
  #idle: Thread | undefined;
  #current: Current | undefined;

  constructor(options: InstanceOptions) {
    this.lua = new Lua(options);
    const { lua } = this;
    const current = (): Current => this.#current!;
    openStandardLibraries(lua);
    widenIntegers(lua);
    const readOnly = new ReadOnlyTables(lua);
    lua.define("redis", redisLibrary(lua, current));
    hideSuspension(lua, current);
    lua.define(
      "math",
      randomLibrary(lua, () => current().run),
    );
    lua.define(
      "cjson",
      cjsonLibrary(lua, readOnly, () => (current().run.json ??= new JsonSettings())),
    );
    lua.define("cmsgpack", cmsgpackLibrary(lua));
    lua.define("struct", structLibrary(lua));
    lua.define("bit", bitLibrary(lua));
    lua.define("os", { clock: () => lua.push(current().run.host.monotonicMs() / 1_000) });
    this.#globals = freezeGlobals(lua, readOnly);
  }

  /** Returns a reference to the compiled function, or an error message. */
  compile(sha: string, source: Span): number | string {
    const { lua } = this;
    const known = this.#compiled.get(sha);
    if (known !== undefined) return known;
    lua.state = lua.mainState;
    lua.top = 0;
    if (!lua.compile(source.buffer, "@user_script"))
      return `ERR Error compiling script (new function): ${lua.string(-1)}`;
    for (const [oldest, reference] of this.#compiled) {
      if (this.#compiled.size < compiledMax) break;
      this.#compiled.delete(oldest);
      lua.release(reference);
    }
    const reference = lua.reference();
    this.#compiled.set(sha, reference);
    return reference;
  }

  start(run: Run, out: ReplyWriter): void {
    const { lua } = this;
    const { sha, source, keys, args } = run.invocation;
    const compiled = this.compile(sha, source);
    if (typeof compiled === "string") {
      out.raw(errorReply(compiled));
      return;
    }
    lua.state = lua.mainState;
    const thread = this.#idle ?? { state: lua.api.lua_newthread(lua.state), reference: lua.reference() };
    this.#idle = undefined;
    lua.state = thread.state;
    lua.pushReference(this.#globals);
    this.#setList("KEYS", keys);
    this.#setList("ARGV", args);
    lua.pop();
    lua.pushReference(compiled);
    this.#continue(run, thread, 0, out);
  }

  /** Whether the run has yielded in this instance. */
  holds(run: Run): boolean {
    return run.yielded?.interpreter === this.#id;
  }

  resume(run: Run, reply: Buffer, out: ReplyWriter): void {
    const { lua } = this;
    const { thread, tables } = run.yielded!;
    run.yielded = undefined;
    run.isSuspended = false;
    lua.state = thread.state;
    lua.pushReference(this.#globals);
    for (const [i, reference] of tables.entries()) {
      lua.pushReference(reference);
      lua.setField(argumentTables[i]!);
      lua.release(reference);
    }
    lua.pop();
    const values = pushResults(lua, run.style!, reply);
    // Lua 5.1 can't resume with an error. But a thread that could yield is in no `pcall`, so the error ends it.
    if (isRaised(run.style!, reply)) this.#endWithError(run, thread, out);
    else this.#continue(run, thread, values, out);
  }

  abandon(run: Run): void {
    const { thread, tables } = run.yielded!;
    run.yielded = undefined;
    for (const reference of [thread.reference, ...tables]) this.lua.release(reference);
  }

  #setList(name: string, items: readonly Span[]): void {
    const { lua } = this;
    lua.pushName(name);
    lua.pushTable(items.length);
    for (let i = 0; i < items.length; i++) {
      const { bytes, from, to } = items[i]!;
      lua.pushBytes(bytes, from, to);
      lua.setItem(i + 1);
    }
    lua.setPair();
  }

  #continue(run: Run, thread: Thread, values: number, out: ReplyWriter): void {
    const { lua } = this;
    this.#current = { run, state: thread.state };
    const status = lua.api.lua_resume(thread.state, values);
    this.#current = undefined;
    lua.state = thread.state;
    if (status === Status.ok) {
      lua.top = 1;
      writeValue(lua, out, run.protocol);
      lua.top = 0;
      if (this.#idle !== undefined) lua.release(this.#idle.reference);
      this.#idle = thread;
    } else if (status === Status.yielded) {
      lua.pushReference(this.#globals);
      const tables = argumentTables.map((name) => {
        lua.getField(name);
        return lua.reference();
      });
      lua.pop();
      run.yielded = { interpreter: this.#id, thread, tables };
    } else this.#endWithError(run, thread, out);
  }

  #endWithError(run: Run, thread: Thread, out: ReplyWriter): void {
    if (!run.isSuspended) out.raw(errorReply(this.#errorText(run.invocation.sha)));
    this.lua.release(thread.reference);
  }

  #errorText(sha: string): string {
    const { lua } = this;
    lua.reserve();
    const type = lua.type(-1);
    let text = `ERR ${lua.typeName(-1)}`;
    if (type === LuaType.table) text = stringField(lua, "err") ?? "ERR unknown error";
    else if (type === LuaType.boolean) text = `ERR ${lua.boolean(-1)}`;
    else if (type === LuaType.string || type === LuaType.number) text = `ERR ${lua.string(-1)}`;
    return `${text} script: ${sha}, on ${lua.position() ?? "@user_script:1"}.`;
  }
}
