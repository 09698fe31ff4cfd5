/**
 * Executes the commands of one connection so that they take effect in their order, each at one moment, whichever nodes
 * own their keys. It sends them one after the other, or many together under a reservation: see
 * `docs/contributing/internals/transactions.md`.
 */
import { RingcacheError } from "../../base/errors.ts";
import { microtask } from "../../base/runtime.ts";
import { atomicBatchCode, Code, type Request } from "../../engine/keyspace/operation.ts";
import { mayChange } from "../../engine/operations/execute.ts";
import { type Result, resultSizeBytes } from "../../engine/results/result.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Key } from "../../storage/span.ts";
import { Path, type Via } from "../../telemetry/metrics/operations.ts";
import type { Listener } from "../protocol/answers.ts";
import { allSlots, slotsOf } from "../protocol/lock-wire.ts";
import { ClientAnswer } from "../routing/client-answer.ts";
import { type Caller, unordered } from "../routing/key-order.ts";
import type { Router } from "../routing/router.ts";
import { Reservation, type Reservations, type Wanted } from "./reservation.ts";
import { sizedBytesMax, valueBytesOf } from "./reservation-grantor.ts";

/** Bounds on the requests of one reservation. It shrinks after a conflict, because slots behind one are held in vain. */
const widthMin = 16;
const widthMax = 1_024;
/** With fewer round trips, sending the commands one after the other is as fast as a reservation. */
const roundTripsMin = 3;
/** The pipeline pauses after this many result bytes, or this much time in one go. */
const resultBytesMax = 1024 * 1024;
const sliceMs = 5;

/** Executes a command by other means, or fails it with `error`. The pipeline waits for `ended`. */
export type Task = (ended: (error?: RingcacheError) => void, error: RingcacheError | undefined) => void;

export interface PipelineOptions {
  readonly caller: Caller;
  /** {@link Pipeline.resume} should be called in a later tick, once the client has room for more replies. */
  paused(): void;
  /** An internal error has occurred, after which the pipeline may be stuck. */
  failed(thrown: unknown): void;
}

/** One request of a command. */
class Step implements Wanted, Listener {
  readonly request: Request;
  /** `allSlots` unless its keys are in exactly one slot. */
  readonly slot: number;
  readonly partition: number;
  readonly isWrite: boolean;
  readonly getKey: Key | undefined;
  value: Result | undefined;
  /** The pipeline waits for its result. */
  isAwaited = false;
  readonly #pipeline: Pipeline;
  readonly #listener: Listener;
  readonly #number: number;

  constructor(pipeline: Pipeline, router: Router, request: Request, listener: Listener, number: number) {
    const { partitions } = router.ring.config;
    this.request = request;
    this.slot = onlySlotOf(request);
    this.partition =
      this.slot === allSlots ? router.partitionOf(request) : partitionOf(this.slot, partitions);
    this.isWrite = mayChange(request);
    this.getKey = request.code === Code.get ? request.keys[0] : undefined;
    this.#pipeline = pipeline;
    this.#listener = listener;
    this.#number = number;
  }

  done(_number: number, result: Result, node?: string): void {
    this.#pipeline.answered(this, resultSizeBytes(result));
    this.#listener.done(this.#number, result, node);
  }

  failed(_number: number, error: RingcacheError): void {
    this.#pipeline.answered(this, 0, error);
    this.#listener.failed(this.#number, error);
  }
}

interface Command {
  /** They take effect at the same moment. */
  readonly steps: readonly Step[];
  /** Absent if the command is one request. */
  readonly task: Task | undefined;
  /** Another reservation isn't worth trying. */
  isRefused: boolean;
  error: RingcacheError | undefined;
}

export class Pipeline {
  readonly #router: Router;
  readonly #via: Via;
  readonly #options: PipelineOptions;
  readonly #reservations: Reservations;
  /** The commands that haven't started, from {@link #head} onward. */
  #queue: Command[] = [];
  #head = 0;
  /** Steps, tasks and reservations that must end before the next command starts. */
  #awaited = 0;
  /** The length of the queue when they started. */
  #waitingEnd = 0;
  /** The owners at which they have timed out. */
  #lateOwners: (string | undefined)[] = [];
  #reservation: Reservation | undefined;
  /** When it was requested and granted, on the monotonic clock. */
  #reservedAtMs = 0;
  #grantedAtMs = 0;
  #width = widthMax;
  #resultBytes = 0;
  #sliceEndMs = 0;
  #isPaused = false;
  /** {@link #advance} is running or scheduled. */
  #isActive = false;

  constructor(router: Router, via: Via, reservations: Reservations, options: PipelineOptions) {
    this.#router = router;
    this.#via = via;
    this.#reservations = reservations;
    this.#options = options;
  }

  /** Whether all commands have taken effect, although their results may still wait for replicas. */
  get isIdle(): boolean {
    return this.#awaited === 0 && this.#head === this.#queue.length;
  }

  /** Adds a command that is one request. Its bytes must not change until it is answered. */
  execute(request: Request, listener: Listener, number: number): void {
    this.#add([new Step(this, this.#router, request, listener, number)], undefined);
  }

  /**
   * Adds a command of several requests, whose results are numbered from 0. If their slots can't be
   * reserved, none is executed, and `task` runs instead.
   */
  executeTogether(requests: readonly Request[], listener: Listener, task: Task): void {
    const steps = requests.map((request, i) => new Step(this, this.#router, request, listener, i));
    this.#add(steps, task);
  }

  /** Adds a command whose requests aren't known in advance. */
  run(task: Task): void {
    this.#add([], task);
  }

  resume(): void {
    this.#resultBytes = 0;
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#advanceSoon();
  }

  /** For {@link Step}. */
  answered(step: Step, sizeBytes: number, error?: RingcacheError): void {
    this.#resultBytes += sizeBytes;
    if (step.isAwaited) this.#ended(error, step);
  }

  #add(steps: readonly Step[], task: Task | undefined): void {
    const { isIdle } = this;
    this.#queue.push({ steps, task, isRefused: false, error: undefined });
    // A command for another node waits for the rest of this tick's commands, which may share its reservation.
    if (isIdle && !this.#isActive && !steps.some(this.#isRemote)) this.#advance();
    else this.#advanceSoon();
  }

  readonly #isRemote = ({ partition }: Step): boolean => this.#router.laneFor(partition) !== undefined;

  #advanceSoon(): void {
    if (this.#isActive || this.#awaited > 0 || this.#head === this.#queue.length) return;
    this.#isActive = true;
    microtask(this.#advance);
  }

  readonly #advance = (): void => {
    this.#isActive = true;
    this.#sliceEndMs = 0;
    try {
      while (this.#awaited === 0 && this.#head < this.#queue.length && this.#mayContinue()) {
        this.#waitingEnd = this.#queue.length;
        if (!this.#reserve()) this.#startFirst();
      }
    } catch (thrown) {
      this.#options.failed(thrown);
    }
    this.#isActive = false;
    if (this.#head < this.#queue.length && this.#head < widthMax) return;
    this.#queue.splice(0, this.#head);
    this.#waitingEnd -= this.#head;
    this.#head = 0;
  };

  #mayContinue(): boolean {
    if (this.#resultBytes >= resultBytesMax) this.#pause();
    return !this.#isPaused;
  }

  #pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#options.paused();
  }

  /** Starts the first command without a reservation, along with those that its owner can keep in order. */
  #startFirst(): void {
    const { steps, task, error } = this.#queue[this.#head++]!;
    let step = steps[0]!;
    if (task !== undefined) {
      this.#awaited++;
      task((failure) => this.#ended(failure, step), error);
    } else if (error !== undefined) step.failed(0, error);
    else if (this.#router.mayExecute(step.request, step.partition)) this.#executeHere(step);
    else {
      this.#route(step, this.#options.caller);
      for (; isChained(step, this.#queue[this.#head]) && this.#awaited < widthMax; this.#head++) {
        step = this.#queue[this.#head]!.steps[0]!;
        this.#route(step, this.#options.caller);
      }
    }
  }

  /** Reserves the slots of the first commands. Returns false if that is impossible or wouldn't pay. */
  #reserve(): boolean {
    const router = this.#router;
    const count = this.#reservable();
    if (count === 0) return false;
    const reservation = new Reservation(this.#reservations);
    for (let position = 0; position < count; position++) {
      for (const step of this.#queue[this.#head + position]!.steps) {
        const lane = router.laneFor(step.partition);
        step.value = undefined;
        if (lane !== undefined) reservation.add(lane, step, position);
      }
    }
    this.#reservation = reservation;
    this.#awaited++;
    const { map } = router.ring;
    this.#reservedAtMs = router.runtime.monotonicMs();
    reservation.acquire(count, (granted) => {
      this.#grantedAtMs = router.runtime.monotonicMs();
      try {
        // Under another map, a step may have an owner that wasn't asked.
        this.#startReserved(router.ring.map === map ? granted : 0, count);
      } catch (thrown) {
        this.#options.failed(thrown);
      }
      this.#ended();
    });
    return true;
  }

  /** How many commands the next reservation should cover. */
  #reservable(): number {
    const first = this.#queue[this.#head]!;
    const isRequired = first.task !== undefined;
    if (first.isRefused || !(isRequired || this.#isRemote(first.steps[0]!))) return 0;
    let [count, width, roundTrips] = [0, 0, 0];
    let previous: Step | undefined;
    for (; width < this.#width; count++) {
      const command = this.#queue[this.#head + count];
      if (command === undefined || command.steps.length === 0 || command.error !== undefined) break;
      const isRemote = command.steps.some(this.#isRemote);
      if (isRemote && command.steps.some((step) => step.slot === allSlots && this.#isRemote(step))) break;
      if (isRemote && !isChained(previous, command))
        roundTrips += command.task === undefined ? 1 : roundTripsMin;
      previous = command.task === undefined ? command.steps[0] : undefined;
      width += command.steps.length;
    }
    return isRequired || roundTrips >= roundTripsMin ? count : 0;
  }

  /**
   * The commands take effect at this moment, in their order. This node's own slots need no reservation, because their
   * steps are executed now.
   */
  #startReserved(granted: number, count: number): void {
    this.#sliceEndMs = 0;
    this.#width = Math.min(granted === count ? 2 * this.#width : Math.max(2 * granted, widthMin), widthMax);
    for (let position = 0; position < count && this.#mayContinue(); position++) {
      const command = this.#queue[this.#head]!;
      if (position === granted || !this.#mayExecuteHere(command)) {
        // The commands before it may have used up the size limit.
        command.isRefused = position === 0 || command.task === undefined;
        return;
      }
      this.#head++;
      for (const step of command.steps) {
        if (step.value !== undefined) this.#answerGranted(step, step.value);
        else if (this.#isRemote(step)) this.#route(step, undefined);
        else this.#executeHere(step);
      }
    }
  }

  /** Whether those of the command's steps that aren't for another node can be executed now. */
  #mayExecuteHere({ steps }: Command): boolean {
    const router = this.#router;
    let sizeBytes = 0;
    for (const step of steps) {
      if (this.#isRemote(step)) continue;
      if (!router.mayExecute(step.request, step.partition)) return false;
      if (step.getKey !== undefined && steps.length > 1)
        sizeBytes += valueBytesOf(router, step.partition, step.getKey);
    }
    return sizeBytes <= sizedBytesMax;
  }

  #executeHere(step: Step): void {
    const { request, partition } = step;
    const router = this.#router;
    // Reading the clock costs a good part of these.
    const isTimed = request.code !== Code.get && request.code !== Code.set && this.#head < this.#queue.length;
    if (isTimed) this.#sliceEndMs ||= router.runtime.monotonicMs() + sliceMs;
    router.execute(request, partition, this.#answerOf(step), 0, unordered);
    if (isTimed && router.runtime.monotonicMs() >= this.#sliceEndMs) this.#pause();
  }

  #answerGranted(step: Step, value: Result): void {
    const answer = this.#answerOf(step);
    answer.defer(Path.routed, this.#reservedAtMs);
    answer.done(0, value, this.#ownerOf(step), this.#grantedAtMs);
  }

  #route(step: Step, caller: Caller | undefined): void {
    step.isAwaited = true;
    this.#awaited++;
    this.#router.route(step.request, step.partition, this.#answerOf(step), step.slot, caller);
  }

  #answerOf(step: Step): ClientAnswer {
    const router = this.#router;
    const answer = new ClientAnswer(router, this.#via, router.ring.config.requestDeadlineMs);
    return answer.begin(step.request, step.partition, step);
  }

  #ended(error?: RingcacheError, step?: Step): void {
    if (error?.code === "DEADLINE_EXCEEDED")
      this.#lateOwners = [...new Set([...this.#lateOwners, this.#ownerOf(step)])];
    if (--this.#awaited > 0) return;
    this.#reservation?.release();
    this.#reservation = undefined;
    if (this.#lateOwners.length > 0) this.#expireWaiting();
    this.#advanceSoon();
  }

  /**
   * Fails the commands that have waited for a whole deadline and need an owner that has missed it. Otherwise each would
   * wait for a deadline of its own, one after the other.
   */
  #expireWaiting(): void {
    const owners = this.#lateOwners.splice(0);
    const error = new RingcacheError(
      "DEADLINE_EXCEEDED",
      "an earlier command timed out; this one was not executed",
    );
    for (const command of this.#queue.slice(this.#head, this.#waitingEnd))
      if (owners.includes(this.#ownerOf(command.steps[0]))) command.error = error;
  }

  /** Commands without steps count as having one owner. */
  #ownerOf(step: Step | undefined): string | undefined {
    return step && this.#router.ring.nodeForPartition(step.partition);
  }
}

/**
 * Whether the owner keeps the command behind the step without a reservation. Reads may overtake each other there, if one
 * is sent again.
 */
function isChained(previous: Step | undefined, command: Command | undefined): boolean {
  if (previous === undefined || command === undefined || command.task !== undefined) return false;
  const { slot, isWrite } = command.steps[0]!;
  return (
    slot === previous.slot &&
    slot !== allSlots &&
    (isWrite || previous.isWrite) &&
    command.error === undefined
  );
}

function onlySlotOf(request: Request): number {
  if (request.code !== atomicBatchCode && request.keys.length === 1) {
    const { bytes, from, to } = request.keys[0]!;
    return slotOf(bytes, from, to);
  }
  const slots = slotsOf(request);
  return slots.length > 0 && slots.every((slot) => slot === slots[0]) ? slots[0]! : allSlots;
}
