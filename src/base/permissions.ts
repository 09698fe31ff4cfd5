/** Node's permission model (`--permission`). */
import { isAggregateError, isError } from "./errors.ts";

export const hasPermissionLimits: boolean = process.permission !== undefined;

/** Says what the permission model has denied, if it caused the error. Node's own message names no path. */
export function denialOf(error: unknown): string | undefined {
  if (!isError(error)) return undefined;
  const { code, permission, resource } = error as { code?: string; permission?: string; resource?: string };
  if (code !== "ERR_ACCESS_DENIED") return denialOf(isAggregateError(error) ? error.errors[0] : error.cause);
  return `Node's permission model denies ${permission || "access"}${resource ? ` for ${resource}` : ""}`;
}

let hasWarned = false;

/** Handles a rejected `fsync`. The permission model forbids that call, and has no flag that allows it. */
export function tolerateDeniedSync(error: unknown): void {
  if (denialOf(error) === undefined) throw error;
  if (hasWarned) return;
  hasWarned = true;
  process.emitWarning(
    "Node's permission model forbids fsync, so ringcache's folders survive a crash of the process, but may lose data in a power failure",
    { type: "RingcacheWarning", code: "RINGCACHE_DATA" },
  );
}
