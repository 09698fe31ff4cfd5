/**
 * Sends this node's requests to one owner: those of a tick in one frame, whichever API they came from. A message costs as
 * much as dozens of the operations in it.
 *
 * A request travels alone if it is large or the owner asked for that, or if it has to be relayed.
 */

import type { Member } from "../../ring/partition-map/partition-map.ts";
import { recordBytesMax } from "../protocol/frame-wire.ts";
import { Frame, type FrameContext, type FrameSender, type Sendable } from "./frame.ts";

/** While a frame is unanswered the next one grows, for at most this long. An idle link adds no delay. */
const heldMsMax = 2;

export class Lane implements FrameSender {
  readonly owner: Member;
  /** A frame is late, and none has been answered since. */
  isSilent = false;
  readonly #context: FrameContext;
  /** The frames that haven't been sent. Only the last one grows. */
  #frames: Frame[] = [];
  #isScheduled = false;
  #isBusy = false;
  #hasTimer = false;

  constructor(context: FrameContext, owner: Member) {
    this.#context = context;
    this.owner = owner;
  }

  /** The frame that a record of this size would join, unless it needs a new one. */
  frameFor(recordBytes: number): Frame | undefined {
    const frame = this.#frames.at(-1);
    return frame?.hasRoom(recordBytes) === true ? frame : undefined;
  }

  /** For the arguments, see {@link Frame.add}. */
  add(operation: Sendable, recordBytes: number, isChained: boolean): void {
    (this.frameFor(recordBytes) ?? this.#newFrame(recordBytes)).add(operation, recordBytes, isChained);
    if (!this.#isBusy || this.#frames.length > 1) this.#flushSoon();
    else if (!this.#hasTimer) {
      this.#hasTimer = true;
      this.#context.runtime.after(heldMsMax, this.#held);
    }
  }

  #newFrame(recordBytes: number): Frame {
    const isShared = recordBytes <= recordBytesMax && this.#context.ring.relay.reaches(this.owner);
    const frame = new Frame(this.#context, this.owner, isShared, isShared ? this : undefined);
    this.#frames.push(frame);
    return frame;
  }

  readonly #held = (): void => {
    this.#hasTimer = false;
    this.#flushSoon();
  };

  answered(): void {
    this.isSilent = false;
    this.#isBusy = false;
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isScheduled || this.#frames.length === 0) return;
    this.#isScheduled = true;
    this.#context.ring.peers.atTickEnd(this.owner, this.#flush);
  }

  readonly #flush = (): void => {
    const frames = this.#frames;
    this.#frames = [];
    this.#isScheduled = false;
    for (const frame of frames) {
      // Don't hold the next frame behind a lone write: it is a sign of light load, and its answer takes two
      // round trips (to the owner, and from there to the replicas).
      if (frame.isShared) this.#isBusy = !frame.isLoneWrite;
      frame.send();
    }
  };
}
