/** The EVAL and SCRIPT commands. */

import { isKnownScript } from "../../../engine/operations/scripts/scripts.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { writeEach } from "../../execution/write-each.ts";
import { countedKeys } from "../../registry/command-metadata.ts";
import { wordOf } from "../../resp/numbers.ts";
import { shaOf } from "../../scripting/script-cache.ts";
import { type Scripting, scriptingOf } from "../../scripting/scripting.ts";
import { evaluating, luaOf, parseSha } from "./eval.ts";

function load(call: Call): void {
  const text = call.args[2]!;
  const sha = shaOf(text);
  const lua = luaOf(call.context);
  if (typeof lua !== "string") {
    const script = lua.cache.add(sha, text, "load");
    if (typeof script === "string") call.error(script);
    else broadcast(call, lua, text, () => call.text(sha));
  } else if (isKnownScript(sha)) call.text(sha);
  else call.error(lua);
}

function flush(call: Call): void {
  const mode = wordOf(call.args[2]);
  const lua = luaOf(call.context);
  if (call.args.length > 3 || (call.args.length === 3 && mode !== "ASYNC" && mode !== "SYNC")) {
    call.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  } else if (typeof lua === "string") call.ok();
  else {
    lua.cache.clear();
    broadcast(call, lua, undefined, () => call.ok());
  }
}

/** A transaction waits for the other nodes only after it has released its locks. */
function broadcast(call: Call, lua: Scripting, text: Buffer | undefined, reply: () => void): void {
  const send = (then: () => void): void => void lua.broadcast(text).then(() => call.work(then));
  if (call.attempt === undefined) send(reply);
  else {
    call.attempt.defer((later) => send(() => later.end()));
    reply();
  }
}

export const scriptCommands = defineCommands("scripting", {
  eval: {
    summary: "Runs a Lua script",
    since: "2.6.0",
    arity: -3,
    flags: "noscript stale skip_monitor no_mandatory_keys movablekeys",
    categories: "slow scripting",
    keys: [countedKeys(2, "RW access update")],
    ...evaluating({ by: "text", isReadOnly: false }),
  },
  eval_ro: {
    summary: "Like EVAL, for scripts that do not write",
    since: "7.0.0",
    arity: -3,
    flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys",
    categories: "slow scripting",
    keys: [countedKeys(2, "RO access")],
    ...evaluating({ by: "text", isReadOnly: true }),
  },
  evalsha: {
    summary: "Runs a cached script, identified by its SHA-1",
    since: "2.6.0",
    arity: -3,
    flags: "noscript stale skip_monitor no_mandatory_keys movablekeys",
    categories: "slow scripting",
    keys: [countedKeys(2, "RW access update")],
    ...evaluating({ by: "sha", isReadOnly: false }),
  },
  evalsha_ro: {
    summary: "Like EVALSHA, for scripts that do not write",
    since: "7.0.0",
    arity: -3,
    flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys",
    categories: "slow scripting",
    keys: [countedKeys(2, "RO access")],
    ...evaluating({ by: "sha", isReadOnly: true }),
  },
  "script|load": {
    summary: "Caches a script on all nodes and replies with its SHA-1",
    syntax: "<script>",
    since: "2.6.0",
    arity: 3,
    flags: "noscript stale",
    categories: "slow scripting",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    runsAlone: true,
    handle: load,
  },
  "script|exists": {
    summary: "Reports which SHA-1 hashes belong to cached scripts",
    syntax: "<sha1> [<sha1> ...]",
    since: "2.6.0",
    arity: -3,
    flags: "noscript",
    categories: "slow scripting",
    tips: "request_policy:all_shards response_policy:agg_logical_and",
    runsAlone: true,
    handle(call: Call) {
      const names = call.args.slice(2);
      call.out.array(names.length);
      writeEach(call, names, (name) => {
        const sha = parseSha(name);
        const isKnown = isKnownScript(sha) || scriptingOf(call.context)?.cache.get(sha) !== undefined;
        call.out.integer(isKnown ? 1 : 0);
      });
    },
  },
  "script|flush": {
    summary: "Empties the script cache of all nodes",
    syntax: "[ASYNC|SYNC]",
    since: "2.6.0",
    arity: -2,
    flags: "noscript",
    categories: "slow scripting",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    runsAlone: true,
    handle: flush,
  },
  "script|kill": {
    summary: "Has no effect: a script that runs too long is stopped automatically",
    since: "2.6.0",
    arity: 2,
    flags: "noscript allow_busy",
    categories: "slow scripting",
    tips: "request_policy:all_shards response_policy:one_succeeded",
    handle: (call) => call.error("NOTBUSY No scripts in execution right now."),
  },
});
