/** Checks a user's permissions for a request, with Redis's error messages. */
import type { User } from "../../users/user.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";

export const noKeyPermission =
  "NOPERM this user has no permissions to access one of the keys used as arguments";
const noChannelPermission =
  "NOPERM this user has no permissions to access one of the channels used as arguments";

const tooMany = "ERR too many keys or channels in one request for a restricted user";
/** The limit on pattern matching for all keys or channels of a request, a few milliseconds; see `User.work`. */
const workMax = 1024 * 1024;

/** Returns an error message if the user may not execute this request. */
export function permissionRefusal(
  user: User,
  spec: CommandSpec,
  args: readonly Buffer[],
): string | undefined {
  if (!user.is(spec.role)) return `NOPERM this user has no permissions to run the '${spec.name}' command`;
  if (!user.hasAllKeys) {
    if (spec.needsAllKeys) return noKeyPermission;
    const refused = spec.hasKeys ? keysRefusal(user, keyPositions(spec, args), args) : undefined;
    if (refused !== undefined) return refused;
  }
  if (spec.channelArguments === "none" || user.hasAllChannels) return undefined;
  if (args.length * user.work > workMax) return tooMany;
  return mayUseChannels(user, spec, args) ? undefined : noChannelPermission;
}

/** `positions` is undefined if the request's key count is invalid. */
function keysRefusal(
  user: User,
  positions: readonly number[] | undefined,
  args: readonly Buffer[],
): string | undefined {
  if (positions === undefined) return noKeyPermission;
  if (positions.length * user.work > workMax) return tooMany;
  return positions.every((i) => user.mayUse(args[i]!)) ? undefined : noKeyPermission;
}

function mayUseChannels(user: User, { channelArguments }: CommandSpec, args: readonly Buffer[]): boolean {
  if (channelArguments === "first") return user.mayUseChannel(args[1]!);
  const names = args.slice(1);
  return channelArguments === "all"
    ? names.every((name) => user.mayUseChannel(name))
    : names.every((name) => user.mayUseChannelPattern(name));
}
