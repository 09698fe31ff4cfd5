/** A client joins through the store alone, and the partition map outlives the members. Only an answer shows that one runs. */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { formatAddress } from "../../net/addresses.ts";
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { UnreachableError } from "../client/client.ts";

/** No node serves it. Members of every kind and release answer METHOD_UNKNOWN, which is enough. */
const pingMethod = "cli.ping";
/** Short enough to also try the members that join meanwhile. */
const attemptMsMax = 2_000;
const retryMs = 200;
const membersShownMax = 3;

/** Resolves once any member answers. Throws an {@link UnreachableError} after `timeoutMs`. */
export async function reachMember(ring: Ring, runtime: Runtime, timeoutMs: number): Promise<void> {
  const endMs = runtime.monotonicMs() + timeoutMs;
  const leftMs = (): number => Math.max(endMs - runtime.monotonicMs(), 1);
  for (;;) {
    const members = livingMembers(ring.map);
    try {
      return await Promise.any(members.map(({ id }) => ping(ring, id, Math.min(leftMs(), attemptMsMax))));
    } catch (cause) {
      if (leftMs() > 2 * retryMs && ring.state === "open") {
        await sleep(runtime, retryMs);
        continue;
      }
      const { errors } = cause as AggregateError;
      const reasons = members
        .slice(0, membersShownMax)
        .map((member, i) => `\n  ${member.id} (${formatAddress(member)}): ${messageOf(errors[i])}`);
      throw new UnreachableError(
        `No member of cluster "${ring.config.platform}" answers. Check that one is running, that this machine can reach ` +
          `its peer port, and that --secret-file and --peer-tls match.${reasons.join("")}`,
        false,
        { cause },
      );
    }
  }
}

async function ping(ring: Ring, id: string, timeoutMs: number): Promise<void> {
  try {
    await ring.call(id, pingMethod, undefined, timeoutMs);
  } catch (error) {
    if (!(error instanceof RingcacheError && error.code === "METHOD_UNKNOWN")) throw error;
  }
}
