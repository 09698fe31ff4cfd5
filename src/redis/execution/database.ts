/**
 * Which databases a connection may use; `registry/stored-keys.ts` maps their keys. Some clients ignore a failed SELECT, and
 * their FLUSHDB would empty another application's database. Such a connection is refused until a SELECT succeeds.
 */
import type { CommandSpec } from "../registry/command-table.ts";
import { copyDatabases, parseDatabase } from "../registry/stored-keys.ts";
import type { Session } from "./session.ts";

const noDatabaseSelected = "ERR no database is selected: SELECT or SWAPDB failed on this connection";

/** Returns an error message if the request names an unavailable database, or if an earlier one did. */
export function databaseRefusal(
  session: Session,
  spec: CommandSpec,
  args: readonly Buffer[],
): string | undefined {
  const { name } = spec;
  if (session.hasFailedSelect && !runsAfterFailedSelect(session, spec)) return noDatabaseSelected;
  const named = databasesOf(name, args)?.map(parseDatabase);
  if (named === undefined || named.every((database) => database === 0)) return undefined;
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
