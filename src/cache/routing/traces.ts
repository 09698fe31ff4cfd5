/**
 * Operations as spans: one where an operation came in, a child of it where it was carried out if that is another node, and a
 * child of these while backups have to confirm. No span has a key or a value.
 */

import type { IncomingRequest, PeerIdentity } from "../../peers/messages.ts";
import { doors, Kind, type Via } from "../../telemetry/metrics/operations.ts";
import type { Attributes, OpenSpan, Spans } from "../../telemetry/tracing.ts";
import type { Request } from "../keyspace/operation.ts";
import { kindOf, partsOf } from "../operations/execute.ts";
import { table } from "../operations/table.ts";
import type { AwaitedReplica, Done } from "../protocol/answers.ts";
import { AnswerCode, type SentRequest } from "../protocol/wire.ts";

/** By {@link Kind}. */
const names = ["", "GET", "SET", "DELETE", "EXISTS", "COMPARE_AND_SET", "RUN"] as const;
const runNamesMax = 8;

/** By {@link AnswerCode}: what became of it, where that isn't an answer to the client. */
const refusals: Readonly<Record<number, string>> = {
  [AnswerCode.notOwner]: "not_owner",
  [AnswerCode.late]: "late",
  [AnswerCode.overloaded]: "overloaded",
  [AnswerCode.closed]: "closed",
  [AnswerCode.unsettled]: "unsettled",
  [AnswerCode.full]: "full",
  [AnswerCode.tooLarge]: "too_large",
};

/** What the router does with the span of the operation that it carries out. */
export interface OperationTrace {
  /** Goes to the owner with the request. */
  readonly context: Buffer;
  /** The operation has been carried out here, and waits for the backups. */
  replicates(streams: readonly AwaitedReplica[]): void;
}

export class OperationTraces {
  readonly #spans: Spans;
  readonly #node: string;
  readonly #common: Attributes;
  readonly #platform: string;

  constructor(spans: Spans, node: string, platform: string) {
    this.#spans = spans;
    this.#node = node;
    this.#platform = platform;
    this.#common = { "db.system.name": "ringcache", "db.namespace": platform, "ringcache.node": node };
  }

  /** An operation of this node's clients; undefined: it isn't recorded. Its `done` is called instead of the given one. */
  begin(request: Request, partition: number, via: Via, done: Done): TracedOperation | undefined {
    const attributes = { ...this.#attributes(request, partition), "ringcache.door": doors[via] };
    const span = this.#spans.client(this.#nameOf(request), attributes);
    return span && new TracedOperation(span, this.#node, kindOf(request), done);
  }

  /** An operation of another node's clients, with the context that came with it; as it came if it isn't recorded. */
  serve(asked: IncomingRequest, { request, partition }: SentRequest, context: Uint8Array): IncomingRequest {
    const attributes = {
      ...this.#attributes(request, partition),
      "ringcache.origin": asked.from.id,
    };
    const span = this.#spans.server(this.#nameOf(request), attributes, context);
    return span === undefined ? asked : new TracedRequest(asked, span, kindOf(request));
  }

  #nameOf(request: Request): string {
    return `${names[kindOf(request)]} ${this.#platform}`;
  }

  #attributes(request: Request, partition: number): Attributes {
    const kind = kindOf(request);
    return {
      ...this.#common,
      "db.operation.name": names[kind],
      ...(kind === Kind.run && runAttributes(request)),
      "ringcache.partition": partition,
    };
  }
}

export class TracedOperation implements OperationTrace {
  readonly done: Done;
  readonly #span: OpenSpan;
  #replication: OpenSpan | undefined;

  constructor(span: OpenSpan, self: string, kind: Kind, done: Done) {
    this.#span = span;
    this.done = (error, result, node) => {
      this.#replication?.end();
      if (error !== undefined) span.end({ "ringcache.outcome": error.outcome }, error.code);
      else {
        span.end({
          "ringcache.owner": node,
          "ringcache.route": node === self ? "local" : "routed",
          "ringcache.outcome": outcomeOf(kind, result !== null && result !== 0),
        });
      }
      done(error, result, node);
    };
  }

  get context(): Buffer {
    return this.#span.context;
  }

  replicates(streams: readonly AwaitedReplica[]): void {
    this.#replication ??= replication(this.#span, streams);
  }
}

/** A request that ends its span when it is answered. */
export class TracedRequest implements IncomingRequest {
  readonly from: PeerIdentity;
  readonly payload: Buffer;
  readonly #request: IncomingRequest;
  readonly #span: OpenSpan;
  readonly #kind: Kind;
  #replication: OpenSpan | undefined;

  constructor(request: IncomingRequest, span: OpenSpan, kind: Kind) {
    this.from = request.from;
    this.payload = request.payload;
    this.#request = request;
    this.#span = span;
    this.#kind = kind;
  }

  replicates(streams: readonly AwaitedReplica[]): void {
    this.#replication ??= replication(this.#span, streams);
  }

  hasRoom(sizeBytes: number): boolean {
    return this.#request.hasRoom(sizeBytes);
  }

  reply(answer: Uint8Array, stays?: boolean): void {
    this.#replication?.end();
    const refusal = refusals[answer[0]!];
    const outcome = refusal ?? outcomeOf(this.#kind, answer[0] === AnswerCode.found);
    // That it isn't the owner any more, or that the answer is to be asked for again, is no failure: its origin goes on.
    const isError =
      refusal !== undefined && answer[0] !== AnswerCode.notOwner && answer[0] !== AnswerCode.unsettled;
    this.#span.end({ "ringcache.outcome": outcome }, isError ? refusal : undefined);
    this.#request.reply(answer, stays);
  }
}

/** What is done, not to what: of many operations the first few kinds. */
function runAttributes(request: Request): Attributes {
  const parts = partsOf(request);
  const kinds = new Set<string>();
  for (const { code } of parts) {
    if (kinds.size === runNamesMax) break;
    kinds.add(table[code]?.name ?? "");
  }
  const attributes = { "ringcache.steps": [...kinds] };
  return parts.length > 1 ? { ...attributes, "db.operation.batch.size": parts.length } : attributes;
}

function replication(span: OpenSpan, streams: readonly AwaitedReplica[]): OpenSpan {
  const backups = streams.filter(({ required }) => required).map(({ to }) => to.id);
  return span.child("replicate", { "ringcache.backups": backups });
}

function outcomeOf(kind: Kind, found: boolean): string {
  if (kind === Kind.run) return "done";
  if (kind === Kind.set || kind === Kind.compareAndSet) return found ? "stored" : "not_stored";
  return found ? "found" : "absent";
}
