/**
 * Traces operations. The node that receives an operation creates a span, a remote owner adds a child span,
 * and a further child covers the wait for replicas. Spans never contain keys or values.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { Code, everyPartition, type Request } from "../../engine/keyspace/operation.ts";
import { kindOf, partsOf } from "../../engine/operations/execute.ts";
import { operationTable } from "../../engine/operations/table.ts";
import { isLoaded, loadedOf } from "../../engine/operations/types/loads.ts";
import { withoutWindow } from "../../engine/operations/windows.ts";
import type { Result } from "../../engine/results/result.ts";
import { apis, Kind, type Via } from "../../telemetry/metrics/operations.ts";
import type { Attributes, OpenSpan, OperationSpans } from "../../telemetry/tracing.ts";
import type { AwaitedReplica } from "../protocol/answers.ts";
import { AnswerCode, type SentRequest } from "../protocol/wire.ts";

/** By {@link Kind}. */
const names = ["", "GET", "SET", "DELETE", "EXISTS", "COMPARE_AND_SET", "RUN"] as const;
const batchNamesMax = 8;

/** Span outcomes for replies without a result, by {@link AnswerCode}. */
const refusals: Readonly<Record<number, string>> = {
  [AnswerCode.notOwner]: "not_owner",
  [AnswerCode.late]: "late",
  [AnswerCode.overloaded]: "overloaded",
  [AnswerCode.closed]: "closed",
  [AnswerCode.uncommitted]: "unsettled",
  [AnswerCode.full]: "full",
  [AnswerCode.exemptFull]: "full",
  [AnswerCode.tooLarge]: "too_large",
  [AnswerCode.failed]: "failed",
  [AnswerCode.diskFull]: "disk_full",
};

export class OperationTraces {
  readonly #spans: OperationSpans;
  readonly #node: string;
  readonly #common: Attributes;
  readonly #clusterName: string;

  constructor(spans: OperationSpans, node: string, clusterName: string) {
    this.#spans = spans;
    this.#node = node;
    this.#clusterName = clusterName;
    this.#common = { "db.system.name": "ringcache", "db.namespace": clusterName, "ringcache.node": node };
  }

  /** Starts the span of an operation of this node's clients. Undefined if it isn't recorded. */
  begin(request: Request, partition: number, via: Via): ClientSpan | undefined {
    const span = this.open(request, partition, via);
    return span && new ClientSpan(span, request, this.#node);
  }

  /** Like {@link begin}, for a thread that leaves the operation to another. */
  open(request: Request, partition: number, via: Via): OpenSpan | undefined {
    const attributes = { ...this.#attributes(request, partition), "ringcache.door": apis[via] };
    return this.#spans.client(this.#nameOf(request), attributes);
  }

  /** Starts the span of a routed operation that arrived with a trace context. Undefined if it isn't recorded. */
  serve({ request, partition, trace }: SentRequest, origin: string): ServerSpan | undefined {
    const attributes = { ...this.#attributes(request, partition), "ringcache.origin": origin };
    const span = this.#spans.server(this.#nameOf(request), attributes, trace!);
    return span && new ServerSpan(span, request);
  }

  #nameOf(request: Request): string {
    return `${names[kindOf(request)]} ${this.#clusterName}`;
  }

  #attributes(request: Request, partition: number): Attributes {
    const kind = kindOf(request);
    return {
      ...this.#common,
      "db.operation.name": names[kind],
      ...(kind === Kind.run && batchAttributes(request)),
      ...(partition !== everyPartition && { "ringcache.partition": partition }),
    };
  }
}

class OperationSpan {
  readonly #span: OpenSpan;
  readonly #kind: Kind;
  readonly #isLoad: boolean;
  #replication: OpenSpan | undefined;

  constructor(span: OpenSpan, request: Request) {
    this.#span = span;
    this.#kind = kindOf(request);
    this.#isLoad = request.code === Code.load;
  }

  /** The trace context that is sent to the owner with the request. */
  get context(): Buffer {
    return this.#span.context;
  }

  /** The operation has been executed here, and waits for the replicas. */
  replicates(streams: readonly AwaitedReplica[]): void {
    const replicas = streams.filter(({ required }) => required).map(({ to }) => to.id);
    this.#replication ??= this.#span.child("replicate", { "ringcache.backups": replicas });
  }

  end(outcome: string, error?: string, attributes?: Attributes): void {
    this.#replication?.end();
    this.#span.end({ ...attributes, "ringcache.outcome": outcome }, error);
  }

  protected outcomeOf(result: Result): string {
    if (this.#isLoad && isLoaded(result))
      return loadedOf(result).found?.isStale === false ? "found" : "absent";
    const writes = this.#kind === Kind.set || this.#kind === Kind.compareAndSet;
    const isListed = Array.isArray(result) && (writes || this.#kind === Kind.delete);
    const own = isListed ? result.at(writes ? 0 : -1) : result;
    const found = own !== null && own !== 0;
    if (this.#kind === Kind.run) return "done";
    if (writes) return found ? "stored" : "not_stored";
    return found ? "found" : "absent";
  }
}

export class ClientSpan extends OperationSpan {
  readonly #self: string;

  constructor(span: OpenSpan, request: Request, self: string) {
    super(span, request);
    this.#self = self;
  }

  done(result: Result, node: string = this.#self): void {
    const route = node === this.#self ? "local" : "routed";
    this.end(this.outcomeOf(result), undefined, { "ringcache.owner": node, "ringcache.route": route });
  }

  failed({ outcome, code }: RingcacheError): void {
    this.end(outcome, code);
  }
}

export class ServerSpan extends OperationSpan {
  done(result: Result): void {
    this.end(this.outcomeOf(result));
  }

  refused(code: number): void {
    const refusal = refusals[code] ?? "failed";
    // The origin retries these, so they don't count as failures.
    const isRetried = code === AnswerCode.notOwner || code === AnswerCode.uncommitted;
    this.end(refusal, isRetried ? undefined : refusal);
  }
}

/** Describes an atomic batch by its first few distinct operation names, without keys. */
function batchAttributes(request: Request): Attributes {
  const parts = partsOf(withoutWindow(request));
  const kinds = new Set<string>();
  for (const { code } of parts) {
    if (kinds.size === batchNamesMax) break;
    kinds.add(operationTable[code]?.name ?? "");
  }
  const attributes = { "ringcache.steps": [...kinds] };
  return parts.length > 1 ? { ...attributes, "db.operation.batch.size": parts.length } : attributes;
}
