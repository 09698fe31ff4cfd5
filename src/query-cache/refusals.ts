/** Why a read goes to the database. Code branches on `refusal`, and only people read `message`. */
import { type ErrorCode, RingcacheError } from "../base/errors.ts";

export type RefusalCode =
  /** Installing or upgrading triggers may remove it. */
  | "needsTriggers"
  /** These two pass by themselves. */
  | "anotherIsJoining"
  | "changingDefinitions"
  | keyof typeof unwatchedCauses;

/** An error is a refusal too. One without a code needs no special handling. */
export interface Refusal {
  readonly message: string;
  readonly refusal?: RefusalCode | undefined;
  /** The table that needs triggers, if that is known. */
  readonly table?: string;
}

export const otherServer: Refusal = {
  message: "the connection leads to another database or server",
  refusal: "otherDatabase",
};
export const unknownServer: Refusal = {
  message:
    "behind a proxy, its server is unknown. Use a single query without a cursor, and declare its functions STABLE",
};
export const unreadable: Refusal = { message: "the connection's settings or roles can't be read" };
export const failed: Refusal = { message: "it has failed" };

/** Ends the description of a problem with its remedy. */
export function withInstall(problem: string): Refusal {
  return { message: `${problem}: run install(), or installSql() in a migration`, refusal: "needsTriggers" };
}

/** Why a table has no triggers. Each completes a sentence that starts with its name. */
export const unwatchedCauses = {
  otherDatabase: "is in another database, or on another server",
  view: "is a view",
  rowSecurity: "has row-level security",
  temporary: "is a temporary table",
  systemTable: "is a system table",
  unsupported: "is not an ordinary or partitioned table",
  except: "is in except",
  exceptElsewhere: "is in the except of another process",
  removed: "has lost its triggers, because they cost more than they saved",
  hasAdvice: "can't get triggers: see its advice or the warnings",
  noRepeat: "has no triggers, because the statement's values haven't repeated",
  written: "has no triggers, because it is written between the statement's repetitions",
  requested: "has no triggers yet",
} as const;

export type UnwatchedCause = keyof typeof unwatchedCauses;

export function unwatchedBecause(cause: UnwatchedCause, table: string): Refusal {
  return { message: `${table} ${unwatchedCauses[cause]}`, refusal: cause };
}

/** The refusal for a table without triggers, before its cause is known. */
export function notWatched(table: string): Refusal {
  return { message: `${table} is not a watched table`, refusal: "needsTriggers", table };
}

export function refusalError(code: ErrorCode, { message, refusal }: Refusal): RingcacheError & Refusal {
  return Object.defineProperty(new RingcacheError(code, message), "refusal", { value: refusal });
}

export function needsTriggers({ refusal }: Refusal): boolean {
  return refusal === "needsTriggers";
}
