/**
 * Which databases a connection may use; `registry/stored-keys.ts` maps their keys. Some clients ignore a failed SELECT, and
 * their FLUSHDB would empty another application's database. Such a connection is refused until a SELECT succeeds.
 */
import { Feature, supports } from "../../config/features.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { copyDatabases, parseDatabase } from "../registry/stored-keys.ts";
import { notAnInteger } from "../resp/numbers.ts";
import type { RedisContext, Session } from "./session.ts";

const oneDatabase = "ERR this cache has one database, 0; use key prefixes";
const noDatabaseSelected = "ERR no database is selected: SELECT or SWAPDB failed on this connection";

/** True until the node has joined: clients send SELECT only once, before they wait for LOADING to end. */
export function hasDatabases({ ring }: RedisContext): boolean {
  return ring === undefined || supports(ring.featureLevel, Feature.databases);
}

/** Returns an error message if the request names an unavailable database, or if an earlier one did. */
export function databaseRefusal(
  session: Session,
  spec: CommandSpec,
  args: readonly Buffer[],
): string | undefined {
  const { name } = spec;
  const isEnabled = hasDatabases(session.context);
  const hasFailedSelect = session.hasFailedSelect || (session.database !== 0 && !isEnabled);
  if (hasFailedSelect && !runsAfterFailedSelect(session, spec))
    return isEnabled ? noDatabaseSelected : oneDatabase;
  const named = databasesOf(name, args)?.map(parseDatabase);
  if (named === undefined || named.every((database) => database === 0)) return undefined;
  if (!isEnabled) return named.includes(notAnInteger) ? notAnInteger : oneDatabase;
  if (session.isClusterAware) {
    return `ERR ${name === "copy" ? "Copying to another database" : name.toUpperCase()} is not allowed in cluster mode`;
  }
  if (name === "swapdb") return "ERR SWAPDB is not supported";
  // MOVE and COPY report an invalid number when they execute, as in Redis.
  return name === "select" && typeof named[0] === "string" ? named[0] : undefined;
}

/** Records whether the client may now believe that it uses a different database than its connection does. */
export function noteSelection(
  session: Session,
  { name }: CommandSpec,
  args: readonly Buffer[],
  isRefused: boolean,
): void {
  if (name === "swapdb") session.hasFailedSelect ||= isRefused && !args[1]!.equals(args[2]!);
  if (name !== "select") return;
  const database = parseDatabase(args[1]!);
  session.hasFailedSelect = isRefused && database !== session.database;
  if (!isRefused && session.transaction !== undefined) session.transaction.database = database as number;
}

function databasesOf(name: string, args: readonly Buffer[]): readonly Buffer[] | undefined {
  switch (name) {
    case "select":
    case "swapdb":
      return args.slice(1);
    case "move":
      return args.slice(2);
    case "copy":
      return copyDatabases(args);
    default:
      return undefined;
  }
}

/**
 * The commands allowed after a failed SELECT: those needed to connect (ioredis sends INFO), to disconnect,
 * and to end a transaction that the refusal has aborted.
 */
function runsAfterFailedSelect({ transaction }: Session, { name, needsNoAuth }: CommandSpec): boolean {
  if (name === "exec" || name === "discard") return transaction !== undefined;
  return name === "select" || name === "info" || needsNoAuth || name.startsWith("client|");
}
