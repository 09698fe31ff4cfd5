import type { RingcacheError } from "../../base/errors.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { Result } from "../keyspace/result.ts";
import { costOf, kindOf, partsOf, runSizeBytesMax } from "../operations/execute.ts";
import type { Answer, AwaitedReplica } from "../protocol/answers.ts";
import {
  AnswerCode,
  encodeAnswer,
  encodeNotOwner,
  isUsedAgain,
  requestSizeBytes,
  type SentRequest,
} from "../protocol/wire.ts";
import type { RoutingContext } from "./routing-context.ts";
import { TracedRequest } from "./traces.ts";
import type { Waiter } from "./waiting-room.ts";

/** Until a request looks again whether its answer can be sent. */
const roomMs = 10;

/** A request that another node's router sent here. */
export class ServedRequest implements Waiter, Answer {
  #deadlineAtMs = 0;
  #sizeBytes = 0;
  /** See {@link #hasRoom}. Thousands may wait and be retried again and again, so it is found out once. */
  #costBytes = 0;
  readonly #router: RoutingContext;
  readonly #asked: IncomingRequest;
  readonly #sent: SentRequest;

  constructor(router: RoutingContext, asked: IncomingRequest, sent: SentRequest) {
    this.#router = router;
    this.#asked = asked;
    this.#sent = sent;
  }

  /** Counted from when it is asked for first. That is in the turn in which the request came: nobody waits without. */
  get deadlineAtMs(): number {
    if (this.#deadlineAtMs === 0) {
      this.#deadlineAtMs = this.#router.runtime.monotonicMs() + this.#sent.leftMs;
    }
    return this.#deadlineAtMs;
  }

  get partition(): number {
    return this.#sent.partition;
  }

  get sizeBytes(): number {
    this.#sizeBytes ||= requestSizeBytes(this.#sent.request);
    return this.#sizeBytes;
  }

  retry(): void {
    const { partitions, ring, room } = this.#router;
    const { partition, epoch, request } = this.#sent;
    if (ring.serves(partition) && !partitions.get(partition).locks.blocks(request)) {
      if (this.#hasRoom()) this.#submit();
      else if (!room.enter(this, roomMs)) this.#tell(AnswerCode.overloaded);
    } else if (
      ring.table.epoch >= epoch &&
      !ring.holds(partition) &&
      ring.nodeForPartition(partition) !== ring.nodeId
    ) {
      this.#asked.reply(encodeNotOwner(ring.table.epoch));
    } else if (!room.enter(this)) this.#tell(AnswerCode.overloaded);
  }

  expire(): void {
    this.#tell(AnswerCode.late);
  }

  close(): void {
    this.#tell(AnswerCode.closed);
  }

  waits(streams: readonly AwaitedReplica[]): number {
    if (this.#asked instanceof TracedRequest) this.#asked.replicates(streams);
    return this.deadlineAtMs;
  }

  done(result: Result): void {
    if (this.#router.save()) {
      const answer = encodeAnswer(this.#sent.request, result);
      this.#asked.reply(answer, !isUsedAgain(answer));
    } else this.#tell(AnswerCode.unsettled);
  }

  failed(error: RingcacheError): void {
    this.#tell(answerCodeOf(error));
  }

  /** Whether the answer can be sent now: else the request waits here, before anything is read for it. */
  #hasRoom(): boolean {
    if (this.#costBytes === 0) {
      // Nearly always: nothing large waits.
      if (this.#asked.hasRoom(runSizeBytesMax)) return true;
      const { partitions, runtime } = this.#router;
      const { data } = partitions.get(this.partition);
      this.#costBytes = costOf(partsOf(this.#sent.request), data.store, runtime.wallMs());
    }
    return this.#asked.hasRoom(this.#costBytes);
  }

  #submit(): void {
    const { partitions, runtime, counters } = this.#router;
    const { request, sequence, oldest, origin = this.#asked.from.incarnation } = this.#sent;
    const receipt = sequence === 0 ? undefined : { origin, sequence, oldest };
    counters?.carriedOut(kindOf(request));
    partitions.get(this.partition).submit(request, this, runtime.wallMs(), receipt);
  }

  #tell(code: number): void {
    this.#asked.reply(Buffer.from([code]));
  }
}

/** What the node that asked is told instead of an error that happened before anything was carried out. */
const answerCodes: Readonly<Partial<Record<RingcacheError["code"], number>>> = {
  MEMORY_FULL: AnswerCode.full,
  OPERATION_TOO_LARGE: AnswerCode.tooLarge,
  OVERLOADED: AnswerCode.overloaded,
  DEADLINE_EXCEEDED: AnswerCode.late,
  INTERNAL: AnswerCode.failed,
  DISK_FULL: AnswerCode.diskFull,
};

export function answerCodeOf({ code, outcome }: RingcacheError): number {
  if (outcome === "unknown" && code !== "INTERNAL") return AnswerCode.unsettled;
  return answerCodes[code] ?? AnswerCode.overloaded;
}
