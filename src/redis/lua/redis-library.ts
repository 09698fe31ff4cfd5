/** The `redis` library, and the changes to `pcall` and coroutines that suspending a script needs. */
import { createHash } from "node:crypto";
import { redisVersion } from "../registry/version.ts";
import { globalsIndex, LuaType } from "./c-api.ts";
import {
  commandArguments,
  errorReply,
  isErrorReply,
  pushReply,
  pushTagged,
  stringField,
} from "./conversions.ts";
import { Cost } from "./instance.ts";
import type { HostFunction, Library, Lua } from "./lua.ts";
import { type CallStyle, Need, type Run } from "./run.ts";

const commandSteps = 600;
const hashSteps = 500;
const logSteps = 2_000;
/** Log limits for one execution of a script. Further lines and characters are dropped. */
const logLinesMax = 1_000;
const logCharsMax = 1_024;
const wrongArguments = "ERR wrong number or type of arguments";
const constants = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
  REDIS_VERSION: redisVersion,
  REDIS_VERSION_NUM: redisVersion.split(".").reduce((number, part) => 256 * number + Number(part), 0),
};

const styles = {
  call: { raises: true, isProtected: false },
  pcall: { raises: false, isProtected: false },
} as const satisfies Record<string, CallStyle>;

/** The running script. */
export interface Current {
  readonly run: Run;
  /** The `lua_State` of the script's own thread, as opposed to its coroutines. */
  readonly state: number;
}

export function redisLibrary(lua: Lua, current: () => Current): Library {
  const hasOneString = (): boolean => lua.top === 1 && lua.type(1) === LuaType.string;
  return {
    ...constants,
    call: () => request(lua, current(), styles.call),
    pcall: () => request(lua, current(), styles.pcall),
    acl_check_cmd: () => request(lua, current(), styles.call, Need.permission),
    status_reply: () =>
      hasOneString() ? pushTagged(lua, "ok", lua.string(1)) : pushTagged(lua, "err", wrongArguments),
    error_reply() {
      const text = hasOneString()
        ? lua
            .string(1)
            .replace(/^-/, "")
            .replace(/\r?\n$/, "")
        : wrongArguments;
      return pushTagged(lua, "err", text.includes(" ") ? text : `ERR ${text}`);
    },
    sha1hex() {
      if (lua.top !== 1) raise(lua, "wrong number of arguments");
      const bytes = lua.bytes(1);
      lua.charge(hashSteps + 4 * bytes.length * Cost.copiedByte);
      return lua.push(createHash("sha1").update(bytes).digest("hex"));
    },
    setresp() {
      if (lua.top !== 1) raise(lua, "redis.setresp() requires one argument.");
      const protocol = lua.number(1);
      if (protocol !== 2 && protocol !== 3) raise(lua, "RESP version must be 2 or 3.");
      current().run.protocol = protocol;
      return 0;
    },
    log: () => log(lua, current().run),
    // Every write is replicated, whatever the script asks for.
    set_repl() {
      if (lua.top !== 1) raise(lua, "redis.set_repl() requires one argument.");
      if ((lua.number(1) & ~constants.REPL_ALL) === 0) return 0;
      return raise(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    },
    replicate_commands: () => lua.push(true),
    breakpoint: () => lua.push(false),
    debug: () => 0,
  };
}

function needOf(lua: Lua, { raises, isProtected }: CallStyle): Need {
  if (!lua.discardsResults) return Need.reply;
  return raises && !isProtected ? Need.success : Need.effect;
}

function request(
  lua: Lua,
  { run, state }: Current,
  style: CallStyle,
  need: Need = needOf(lua, style),
): number {
  if (run.isSuspended) raise(lua, "suspended");
  lua.charge(commandSteps);
  const args = commandArguments(lua, style.isProtected ? 2 : 1);
  const reply =
    typeof args === "string" ? errorReply(args) : run.host.call({ args, protocol: run.protocol, need });
  if (reply === undefined) {
    run.isSuspended = true;
    run.style = style;
    // Inside `pcall` or a callback, yielding raises an error too.
    return lua.state === state ? lua.api.lua_yield(state, 0) : raise(lua, "suspended");
  }
  lua.top = 0;
  const results = pushResults(lua, style, reply);
  return isRaised(style, reply) ? lua.raise() : results;
}

/** Whether the reply becomes an error that unwinds the caller. */
export function isRaised({ raises, isProtected }: CallStyle, reply: Buffer): boolean {
  return raises && !isProtected && isErrorReply(reply);
}

/** Pushes what the call returns, and returns the number of values. */
export function pushResults(lua: Lua, { raises, isProtected }: CallStyle, reply: Buffer): number {
  const isCaught = isProtected && raises && isErrorReply(reply);
  if (isProtected) lua.push(!isCaught);
  pushReply(lua, reply);
  if (isCaught) unwrapError(lua);
  return isProtected ? 2 : 1;
}

/** Redis's `pcall` returns the text of an error table. */
function unwrapError(lua: Lua): void {
  const text = lua.type(-1) === LuaType.table ? stringField(lua, "err") : undefined;
  if (text === undefined) return;
  lua.pop();
  lua.push(text);
}

/** Call styles, keyed by the addresses of `redis.call` and `redis.pcall`. */
function protectedStyles(lua: Lua): ReadonlyMap<number, CallStyle> {
  const byAddress = new Map<number, CallStyle>();
  lua.pushCopy(globalsIndex);
  lua.getField("redis");
  for (const [name, style] of Object.entries(styles)) {
    lua.getField(name);
    byAddress.set(lua.api.lua_topointer(lua.state, -1), { ...style, isProtected: true });
    lua.pop();
  }
  lua.pop(2);
  return byAddress;
}

function log(lua: Lua, run: Run): number {
  if (lua.top < 2) raise(lua, "redis.log() requires two arguments or more.");
  if (lua.api.lua_isnumber(lua.state, 1) === 0) raise(lua, "First argument must be a number (log level).");
  const level = Math.trunc(lua.number(1));
  if (!(level >= constants.LOG_DEBUG && level <= constants.LOG_WARNING)) raise(lua, "Invalid debug level.");
  // Like Redis by default, it drops the debug and verbose levels.
  if (level < constants.LOG_NOTICE || ++run.loggedLines > logLinesMax) return 0;
  lua.charge(logSteps);
  let message = lua.string(2);
  for (let i = 3; i <= lua.top && message.length < logCharsMax; i++) message += ` ${lua.string(i)}`;
  run.host.log(level, message.slice(0, logCharsMax));
  return 0;
}

function raise(lua: Lua, message: string): never {
  pushTagged(lua, "err", `ERR ${message}`);
  lua.raise();
}

/** Hides from a script that it runs as a coroutine and can be unwound. Call it once `redis` is defined. */
export function hideSuspension(lua: Lua, current: () => Current): void {
  const propagate = (original: HostFunction): number => {
    const results = original();
    return current().run.isSuspended ? lua.raise() : results;
  };
  lua.wrap("_G", "xpcall", propagate);
  lua.wrap("coroutine", "resume", propagate);
  const commandStyles = protectedStyles(lua);
  lua.wrap("_G", "pcall", (original) => {
    // `pcall(redis.call, …)` skips the real `pcall`, across which the script couldn't yield.
    const style = commandStyles.get(lua.api.lua_topointer(lua.state, 1));
    if (style !== undefined) return request(lua, current(), style);
    const results = propagate(original);
    if (!lua.boolean(1)) unwrapError(lua);
    return results;
  });
  lua.wrap("coroutine", "running", (original) =>
    lua.state === current().state ? lua.push(undefined) : original(),
  );
  lua.wrap("coroutine", "yield", (original) => {
    if (lua.state !== current().state) return original();
    lua.push("attempt to yield across metamethod/C-call boundary");
    return lua.raise();
  });
}
