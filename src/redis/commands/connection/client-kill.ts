/** CLIENT KILL address, or CLIENT KILL option value [option value ...]: closes the connections to which all options apply. */

import { formatEnd } from "../../../net/addresses.ts";
import { integerOf } from "../../../storage/integer.ts";
import { everybody } from "../../../users/user.ts";
import { switchOf, textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Session } from "../../execution/session.ts";
import { notAnInteger, syntaxError } from "../../resp/numbers.ts";
import { typeOf, types, unknownType } from "./client.ts";

type Condition = (session: Session) => boolean;

const sessionsPerChunk = 256;

function kill(call: Call): void {
  const [, , first, ...more] = call.args;
  if (more.length === 0) {
    const wanted = textOf(first!);
    killEach(call, [(session) => remoteOf(session) === wanted], false, (count) =>
      count > 0 ? call.ok() : call.error("ERR No such client"),
    );
    return;
  }
  if (more.length % 2 === 0) {
    call.error(syntaxError);
    return;
  }
  const conditions: Condition[] = [];
  let skipsSelf = true;
  for (let i = 2; i < call.args.length; i += 2) {
    const [option, value] = [textOf(call.args[i]!).toLowerCase(), call.args[i + 1]!];
    const condition = option === "skipme" ? switchOf(value, "yes", "no") : conditionOf(call, option, value);
    if (condition === undefined || typeof condition === "string") {
      call.out.errorLatin1(condition ?? syntaxError);
      call.end();
      return;
    }
    if (typeof condition === "boolean") skipsSelf = condition;
    else conditions.push(condition);
  }
  killEach(call, conditions, skipsSelf, (count) => call.integer(count));
}

/** Returns undefined for an unknown option, and an error message for an invalid value. */
function conditionOf(call: Call, option: string, value: Buffer): Condition | string | undefined {
  const text = textOf(value);
  switch (option) {
    case "id": {
      const id = integerOf(value);
      if (id === undefined || id < 1n) return "ERR client-id should be greater than 0";
      return (session) => session.id === Number(id);
    }
    case "type": {
      const type = text.toLowerCase();
      return types.has(type) ? (session) => typeOf(session) === type : unknownType(text);
    }
    case "addr":
      return (session) => remoteOf(session) === text;
    case "laddr":
      return ({ socket }) => formatEnd(socket.localAddress, socket.localPort) === text;
    case "user": {
      const isKnown = [...(call.context.users?.all ?? [everybody])].some(({ name }) => name === text);
      return isKnown ? ({ user }) => user?.name === text : `ERR No such user '${text}'`;
    }
    case "maxage": {
      const seconds = integerOf(value);
      if (seconds === undefined) return notAnInteger;
      if (seconds < 1n) return "ERR maxage should be greater than 0";
      return ({ context, connectedMs }) =>
        context.runtime.monotonicMs() - connectedMs >= Number(seconds) * 1_000;
    }
    default:
      return undefined;
  }
}

function remoteOf({ socket }: Session): string {
  return formatEnd(socket.remoteAddress, socket.remotePort);
}

function killEach(
  call: Call,
  conditions: readonly Condition[],
  skipsSelf: boolean,
  then: (count: number) => void,
): void {
  const { session: own, context } = call;
  const sessions = [...context.sessions.values()];
  let count = 0;
  const next = (from: number): void => {
    for (const session of sessions.slice(from, from + sessionsPerChunk)) {
      if (session.isClosed || (session === own && skipsSelf)) continue;
      if (!conditions.every((applies) => applies(session))) continue;
      count++;
      // The client that sent CLIENT KILL must still receive the reply.
      if (session === own) own.endAfterReply();
      else session.destroy();
    }
    if (from + sessionsPerChunk < sessions.length) call.work(() => next(from + sessionsPerChunk));
    else then(count);
  };
  next(0);
}

export const clientKillCommands = defineCommands("connection", {
  "client|kill": {
    summary: "Disconnects the clients that match an address or filters",
    syntax: "<ip:port> | <option> <value> [<option> <value> ...]",
    since: "2.4.0",
    arity: -3,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous connection",
    handle: kill,
  },
});
