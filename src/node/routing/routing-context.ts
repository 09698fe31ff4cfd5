/** The parts of the router that in-flight requests use. */
import type { Request } from "../../engine/keyspace/operation.ts";
import type { RemovalWindows } from "../../engine/keyspace/removal-windows.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Listener } from "../protocol/answers.ts";
import type { ReplicaReader } from "../replica-reads/replica-reader.ts";
import type { AnswerContext } from "./client-answer.ts";
import type { FrameContext } from "./frame.ts";
import type { HedgedReads } from "./hedged-reads.ts";
import type { Lane } from "./lane.ts";
import type { WaitingRoom } from "./waiting-room.ts";

export interface RoutingContext extends AnswerContext, FrameContext {
  readonly partitions: Partitions;
  /** Undefined: replicas answer no reads. */
  readonly replicas: ReplicaReader | undefined;
  readonly windows: RemovalWindows | undefined;
  readonly room: WaitingRoom;
  readonly hedges: HedgedReads;
  executeInternal(request: Request, deadlineMs: number, listener: Listener): void;
  /** The lane to the partition's owner. Undefined if there is no owner, or if it is this node. */
  laneFor(partition: number): Lane | undefined;
}
