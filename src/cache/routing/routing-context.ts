/** The parts of the router that in-flight requests use. */
import type { Partitions } from "../partition/partitions.ts";
import type { ReplicaReader } from "../replica-reads/replica-reader.ts";
import type { AnswerContext } from "./client-answer.ts";
import type { DeadlineExtension } from "./deadline-extension.ts";
import type { Deadlines } from "./deadlines.ts";
import type { Lane, LaneContext } from "./lane.ts";
import type { WaitingRoom } from "./waiting-room.ts";

export interface RoutingContext extends AnswerContext, LaneContext {
  readonly partitions: Partitions;
  /** Undefined: replicas answer no reads. */
  readonly replicas: ReplicaReader | undefined;
  readonly room: WaitingRoom;
  readonly deadlines: Deadlines;
  readonly extension: DeadlineExtension;
  /** The lane to the partition's owner. Undefined if there is no owner, or if it is this node. */
  laneFor(partition: number): Lane | undefined;
}
