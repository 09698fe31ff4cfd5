/** The lengths and limits of a node's queues, for checking that every queue stays bounded. */

import { waitingMax } from "../partition/uncommitted.ts";
import { unconfirmedBytesMax } from "../replication/replica-link.ts";
import { waitersMax } from "../routing/waiting-room.ts";
import type { CountedParts } from "./snapshot.ts";

/** `size` may exceed `max` by what is added in one tick. */
export interface Queue {
  readonly name: string;
  readonly size: number;
  readonly max: number;
}

export function queuesOf({ partitions, host, router }: CountedParts): readonly Queue[] {
  return [
    { name: "replies waiting for a partition's replicas", size: partitions.waiting, max: waitingMax },
    {
      name: "bytes not yet confirmed by a replica",
      size: host.unconfirmedBytes,
      max: unconfirmedBytesMax,
    },
    { name: "operations waiting for a partition", size: router.room.count, max: waitersMax },
  ];
}
