/**
 * Resolves a request to its command and runs the admission checks, in Redis's order and with Redis's error
 * messages.
 */

import { everybody } from "../../users/user.ts";
import { bullMqAdvice, isBullMqCommand } from "../registry/bullmq.ts";
import type { CommandCounts } from "../registry/command-counts.ts";
import type { CommandSpec, CommandTable } from "../registry/command-table.ts";
import { keyPositions, positionsOf } from "../registry/key-positions.ts";
import { keysRefusal } from "../registry/stored-keys.ts";
import type { RequestParser } from "../resp/parser.ts";
import { clusterRefusal } from "./cluster-refusal.ts";
import { databaseRefusal } from "./database.ts";
import { permissionRefusal } from "./permission.ts";
import type { Session } from "./session.ts";

/** A request with more arguments is not taken from the parser into a request batch. */
export const argumentsMax = 64;
/** The maximum length of a name or argument that is quoted in an error. */
const quotedMax = 128;

/** Returns the command or subcommand, or an error message in latin1. Rejections are recorded in `counts`. */
export function commandOf(
  commands: CommandTable,
  args: readonly Buffer[],
  counts?: CommandCounts,
): CommandSpec | string {
  const command = commands.find(args[0]!);
  if (command === undefined) return unknownCommand(args);
  if (command.subcommands.length === 0 || args.length === 1) return withArity(command, args, counts);
  const subcommand = commands.named(`${command.name}|${args[1]!.toString("latin1").toLowerCase()}`);
  if (subcommand?.isServed === true) return withArity(subcommand, args, counts);
  return `ERR unknown subcommand '${quoted(args[1]!, quotedMax)}'. Try ${args[0]!.toString("latin1").toUpperCase()} HELP.`;
}

/**
 * Whether {@link admissionError} can reject this session's data commands only because of their keys. If so,
 * its requests join a batch unchecked, because the batch returns any request whose keys are invalid or belong
 * to another master.
 */
export function isUnrestricted({
  user,
  authenticated,
  hasFailedSelect,
  subscriptions,
  protocol,
}: Session): boolean {
  return authenticated && user!.hasAllEntries && !hasFailedSelect && (subscriptions === 0 || protocol === 3);
}

/** Whether the parsed request of a restricted session may join a batch. If not, it is dispatched alone, and refused there. */
export function isAdmitted(session: Session, parser: RequestParser): boolean {
  const args = parser.args();
  const spec = commandOf(session.context.commands, args);
  if (typeof spec === "string" || !(spec.hasKeys || spec.order === "after")) return false;
  return admissionError(session, spec, args) === undefined;
}

/** Whether the request would read or write data now, so that it has to wait while the node is joining. */
export function needsData(session: Session, args: readonly Buffer[]): boolean {
  const spec = commandOf(session.context.commands, args);
  if (typeof spec === "string" || !session.authenticated) return false;
  if (session.transaction !== undefined) return spec.name === "exec";
  return spec.hasKeys || spec.coversKeyspace || spec.group === "scripting";
}

/** Whether later requests may execute before this one. A client that gets push messages would see them out of place. */
export function mayPostpone({ subscriptions, tracking }: Session, { order }: CommandSpec): boolean {
  return order === "after" && subscriptions === 0 && tracking === undefined;
}

/**
 * Closes the connection if the command name shows that this is an HTTP request, as Redis does. This prevents
 * cross-protocol attacks, in which a web page makes a browser send commands in a request body.
 */
export function closeIfHttp(session: Session, name: Buffer): boolean {
  const isOfHttp =
    (name.length === 4 || name.length === 5) && /^(post|host:)$/i.test(name.toString("latin1"));
  if (!isOfHttp) return false;
  session.context.log.warn(
    { event: "redis-http", client: session.id },
    "rejected an HTTP request on the Redis port",
  );
  session.destroy();
  return true;
}

function withArity(spec: CommandSpec, args: readonly Buffer[], counts?: CommandCounts): CommandSpec | string {
  const { arity, isServed } = spec;
  const fits = arity > 0 ? args.length === arity : args.length >= -arity;
  if (fits && isServed) return spec;
  if (counts !== undefined) counts.of(spec.name).rejected++;
  return `ERR wrong number of arguments for '${spec.name}' command`;
}

function unknownCommand(args: readonly Buffer[]): string {
  const command = `ERR unknown command '${quoted(args[0]!, quotedMax)}'`;
  if (isBullMqCommand(args)) return `${command}: ${bullMqAdvice}`;
  let list = "";
  for (let i = 1; i < args.length && list.length < quotedMax; i++) {
    list += `'${quoted(args[i]!, quotedMax - list.length)}' `;
  }
  return `${command}, with args beginning with: ${list}`;
}

/** Stops at the first NUL byte, as Redis's C formatting does. */
function quoted(bytes: Buffer, max: number): string {
  const text = bytes.toString("latin1", 0, max);
  const zero = text.indexOf("\0");
  return zero === -1 ? text : text.slice(0, zero);
}

/** Returns an error message, and counts the rejection, if the connection may not execute this request now. */
export function refusal(session: Session, spec: CommandSpec, args: readonly Buffer[]): string | undefined {
  const reason = admissionError(session, spec, args);
  if (reason !== undefined) session.context.counts.of(spec.name).rejected++;
  return reason;
}

/** The admission check. */
export function admissionError(
  session: Session,
  spec: CommandSpec,
  args: readonly Buffer[],
): string | undefined {
  if (!session.authenticated && !spec.needsNoAuth) return "NOAUTH Authentication required.";
  const { user } = session;
  if (user !== undefined && user !== everybody) {
    const forbidden = permissionRefusal(user, spec, args);
    if (forbidden !== undefined) return forbidden;
  }
  const otherDatabase = databaseRefusal(session, spec, args);
  if (otherDatabase !== undefined) return otherDatabase;
  if (session.transaction !== undefined && spec.flags.has("no_multi")) {
    return "ERR Command not allowed inside a transaction";
  }
  if (spec.hasKeys) {
    const refused = keysRefusal(spec, args);
    if (refused !== undefined) return refused;
    if (session.isClusterAware) {
      const keys = (keyPositions(spec, args) ?? []).map((i) => args[i]!);
      const elsewhere = clusterRefusal(session.context, keys);
      if (elsewhere !== undefined) return elsewhere;
    }
  }
  if (session.isClusterAware && spec.channelSpec !== undefined) {
    const channels = positionsOf(spec.channelSpec, args)!.map((i) => args[i]!);
    const elsewhere = clusterRefusal(session.context, channels);
    if (elsewhere !== undefined) return elsewhere;
  }
  if (session.subscriptions > 0 && session.protocol === 2 && !spec.runsSubscribed) {
    const name = spec.name;
    return `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`;
  }
  return undefined;
}
