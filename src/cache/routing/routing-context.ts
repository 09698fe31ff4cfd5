/** What the requests in flight need of their node's router. */
import type { Member } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Request } from "../keyspace/operation.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { AnswerContext } from "./client-answer.ts";
import type { UnansweredWrites } from "./unanswered-writes.ts";
import type { WaitingRoom } from "./waiting-room.ts";

export interface RoutingContext extends AnswerContext {
  readonly ring: Ring;
  readonly partitions: Partitions;
  readonly room: WaitingRoom;
  readonly unanswered: UnansweredWrites;
  partitionOf(request: Request): number;
  /** Call it before sending the owner anything else, which would overtake this tick's writes. */
  flushWrites(owner: Member): void;
}
