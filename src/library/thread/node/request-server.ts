/** Executes the application's operations on the node's thread, and stamps the values that it may cache. */
import { RingcacheError } from "../../../base/errors.ts";
import { InFlight } from "../../../base/in-flight.ts";
import type { Runtime } from "../../../base/runtime.ts";
import { atomicBatchCode, Code, type Operation, type Request } from "../../../engine/keyspace/operation.ts";
import { changesValue } from "../../../engine/operations/execute.ts";
import { withStamp } from "../../../engine/operations/types/entries.ts";
import { hasReader, withFound, withReader } from "../../../engine/operations/types/loads.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { FindTuple } from "../../../engine/results/tuples.ts";
import type { NearReader } from "../../../node/near/near-reader.ts";
import type { Source } from "../../../node/near/owner-session.ts";
import type { Done } from "../../../node/protocol/answers.ts";
import type { DirectNode } from "../../node/direct-node.ts";
import type { FromNode, Usage } from "../shared/messages.ts";
import { RequestReader, type SentRequest, writeResult } from "../shared/operations-wire.ts";
import { ThreadOutbox } from "../shared/outbox.ts";
import { type Attempt, ResultWindow } from "./result-window.ts";
import type { SpanRecorder } from "./span-recorder.ts";
import { ApplicationClock, ValidityPublisher } from "./validity-publisher.ts";

export class RequestServer {
  /** The unanswered requests that change a value. */
  readonly writes: InFlight = new InFlight();
  readonly window: ResultWindow;
  readonly #handle: DirectNode;
  readonly #runtime: Runtime;
  readonly #spans: SpanRecorder | undefined;
  readonly #post: (message: FromNode) => void;
  readonly #outbox: ThreadOutbox;
  readonly #clock = new ApplicationClock();
  /** Undefined until the node has joined, and without a near cache. */
  #near: { readonly reader: NearReader; readonly publisher: ValidityPublisher } | undefined;
  #unanswered = 0;
  #isReading = false;

  constructor(handle: DirectNode, spans: SpanRecorder | undefined, post: (message: FromNode) => void) {
    this.#handle = handle;
    this.#runtime = handle.runtime;
    this.#spans = spans;
    this.#post = post;
    this.#outbox = new ThreadOutbox(handle.runtime, 0, post);
    this.window = new ResultWindow(handle.runtime, (attempt) => this.#begin(attempt));
  }

  /** Creates the memory of the `ValidityTable` after the node has joined. Undefined without a near cache. */
  openTable(): SharedArrayBuffer | undefined {
    const { node, facts } = this.#handle;
    const reader = node.near;
    if (reader === undefined) return undefined;
    this.#near = {
      reader,
      publisher: new ValidityPublisher(reader, facts.partitionCount, this.#runtime, this.#clock),
    };
    return this.#near.publisher.memory;
  }

  /** Sends the results that are ready. */
  flush(): void {
    this.#outbox.flush();
  }

  /** Sends a message after the results that are ready. */
  post(message: FromNode): void {
    this.#outbox.flush();
    this.#post(message);
  }

  serve(message: ArrayBuffer): void {
    const reader = new RequestReader(message);
    this.#clock.observe(reader.sentAtMs, this.#runtime.monotonicMs());
    this.#isReading = true;
    for (let sent = reader.next(); sent !== undefined; sent = reader.next()) this.window.add(sent);
    this.#isReading = false;
    this.#outbox.flush();
  }

  /** Adds the application's counters to the node's metrics, and passes its hits on to the owners. */
  record({ readings, partitions, hashes }: Usage): void {
    this.#handle.namespaces.reported = readings;
    if (this.#near === undefined) return;
    const { publisher, reader } = this.#near;
    const sources = new Map<number, Source | undefined>();
    for (const [i, partition] of partitions.entries()) {
      if (!sources.has(partition)) sources.set(partition, reader.sourceOf(partition));
      const [source, hash] = [sources.get(partition), hashes[i]!];
      publisher.hitReported(hash);
      if (source !== undefined) reader.reportHit(source, partition, hash);
    }
  }

  #begin(attempt: Attempt): void {
    const { sent, queued } = attempt;
    const { id, request } = sent;
    const isWrite = changesValue(request);
    if (isWrite) this.writes.count++;
    this.#unanswered++;
    const done: Done = (error, result) => {
      if (this.window.accepts(attempt, result))
        this.window.take(writeResult(this.#outbox, id, error, result));
      this.#answered();
      if (isWrite) this.writes.ended();
    };
    // A write must not take effect long after its own timeout.
    const waitedMs = isWrite && queued !== undefined ? this.#runtime.monotonicMs() - queued.atMs : 0;
    const deadlineMs = sent.deadlineMs === 0 ? undefined : sent.deadlineMs - waitedMs;
    if (deadlineMs !== undefined && deadlineMs <= 0)
      done(
        new RingcacheError("DEADLINE_EXCEEDED", "the write timed out behind unread results of its key"),
        null,
        "",
      );
    else if (this.#handle.joining === undefined) this.#execute(sent, done, deadlineMs);
    else this.#handle.onceJoined(deadlineMs, done, (leftMs) => this.#execute(sent, done, leftMs));
  }

  /** Sends the results at once if no other request is running, and otherwise batches them until the tick ends. */
  #answered(): void {
    this.#unanswered--;
    if (this.#isReading) return;
    if (this.#unanswered === 0) this.#outbox.flush();
    else this.#outbox.flushSoon();
  }

  #execute(sent: SentRequest, done: Done, deadlineMs: number | undefined): void {
    const { id, request, trace } = sent;
    if (this.#spans !== undefined)
      this.#spans.current = trace && {
        context: trace,
        ended: (span) => this.post({ type: "clientSpan", id, span }),
      };
    const { code } = request.code === atomicBatchCode ? request.parts[0]! : request;
    const isNear = code === Code.nearFind || (request.code === Code.load && hasReader(request));
    const [tracked, stamped] = isNear ? this.#track(request, done) : [request, done];
    this.#handle.execute(tracked, stamped, deadlineMs);
  }

  /** Names this node's session with the key's owner in the request, or makes it a plain one if there is no session. */
  #track(request: Request, done: Done): readonly [Request, Done] {
    const near = this.#near;
    const partition = near?.reader.partitionOf(request.keys[0]!.buffer) ?? 0;
    const source = near?.reader.sourceOf(partition);
    const tracked =
      request.code === atomicBatchCode
        ? { ...request, parts: request.parts.map((part) => withSession(part, source?.session)) }
        : withSession(request, source?.session);
    if (near === undefined || source === undefined) return [tracked, done];
    const requestedAt = near.reader.now;
    const stampFound = (found: FindTuple): FindTuple =>
      withStamp(found, (bucket) => near.publisher.stampOf({ source, partition, bucket, requestedAt }));
    const stamp = (result: Result): Result => withFound(result, stampFound);
    const stampAll = (result: Result): Result =>
      request.code === atomicBatchCode && Array.isArray(result) ? result.map(stamp) : stamp(result);
    return [tracked, (error, result, node) => done(error, stampAll(result), node)];
  }
}

function withSession(read: Operation, session: number | undefined): Operation {
  if (read.code === Code.load) return withReader(read, session);
  return session === undefined ? { ...read, code: Code.find, numbers: [] } : { ...read, numbers: [session] };
}
