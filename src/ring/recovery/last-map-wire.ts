/** The `lastMap` request, which asks a member for a newer partition map and also reveals whether it holds its lease. */
import type { PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { LastMap } from "../membership/member-record.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";

/** A reply's first byte. `unknown` is followed by 1 if the member holds its lease. */
export const MapAnswer = { unknown: 0, notNewer: 1, newer: 2 } as const;

export function showsLease(answer: Buffer): boolean {
  return answer[0] === MapAnswer.unknown && answer[1] === 1;
}

/** Whether the member holds a lease in its own store. Undefined if it doesn't answer. */
export function askIfLeased(
  peers: Pick<Peers, "requestPromise">,
  member: PeerAddress,
  timeoutMs: number,
): Promise<boolean | undefined> {
  const question: LastMap = { generation: "", epoch: Number.MAX_SAFE_INTEGER };
  return peers
    .requestPromise(member, PeerKind.lastMap, Buffer.from(JSON.stringify(question)), timeoutMs)
    .then(showsLease, () => undefined);
}
