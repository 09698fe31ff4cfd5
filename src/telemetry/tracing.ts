/**
 * OpenTelemetry tracing. `@opentelemetry/api` is imported only if the process has set up OpenTelemetry. A
 * trace context is sent between nodes as: u8 flags, 16 bytes trace ID, 8 bytes span ID, trace state in
 * Latin-1.
 */
import type * as Api from "@opentelemetry/api";
import { isError, messageOf } from "../base/errors.ts";
import type { Log } from "./log.ts";

export type Attributes = Readonly<Record<string, string | number | boolean | readonly string[]>>;

/** A started span. `atMs`, here and in {@link Spans}, dates a start or end that is reported late, in Unix milliseconds. */
export interface OpenSpan {
  /** For {@link Spans.server} on another node; at most {@link contextSizeBytesMax} bytes. */
  readonly context: Buffer;
  /** Starts a child span in this process. */
  child(name: string, attributes: Attributes, atMs?: number): OpenSpan;
  /** `error` is the error type if the span failed. */
  end(attributes?: Attributes, error?: string, atMs?: number): void;
}

/** The spans that a node starts. */
export interface OperationSpans {
  /** Starts a client span under the active context. Undefined if it isn't recorded. */
  client(name: string, attributes: Attributes): OpenSpan | undefined;
  /** Starts a server span for another node's request. Undefined if it isn't recorded or the context is invalid. */
  server(name: string, attributes: Attributes, context: Uint8Array, atMs?: number): OpenSpan | undefined;
}

export interface Spans extends OperationSpans {
  /** Runs `work` in a new span under the active context. Spans that `work` starts become its children. */
  during<T>(name: string, attributes: Attributes, work: () => Promise<T>): Promise<T>;
  /** Runs `fn` in the trace context from these headers, unless a span is already active. */
  within(headers: Readonly<Record<string, string | string[] | undefined>>, fn: () => void): void;
}

const idsBytes = 25;
const traceStateCharsMax = 512;
export const contextSizeBytesMax: number = idsBytes + traceStateCharsMax;

/** Whether this thread has registered a tracer provider by now. */
export function hasTracer(): boolean {
  // Every 1.x version of the API keeps its registrations under this global symbol, so checking needs no
  // import.
  const registered = (globalThis as Record<symbol, { readonly trace?: unknown } | undefined>)[
    Symbol.for("opentelemetry.js.api.1")
  ];
  return registered?.trace !== undefined;
}

/** Undefined unless {@link hasTracer}. Never throws. */
export async function findSpans(log: Log): Promise<Spans | undefined> {
  if (!hasTracer()) return undefined;
  try {
    return new OtelSpans(await import("@opentelemetry/api"));
  } catch (error) {
    const message = "OpenTelemetry is set up, but its API can't be imported: operations aren't traced";
    log.warn({ event: "traces-unavailable", error: messageOf(error) }, message);
    return undefined;
  }
}

class OtelSpans implements Spans {
  readonly #api: typeof Api;
  readonly #tracer: Api.Tracer;

  constructor(api: typeof Api) {
    this.#api = api;
    this.#tracer = api.trace.getTracer("ringcache");
  }

  client(name: string, attributes: Attributes): OpenSpan | undefined {
    const { SpanKind, context } = this.#api;
    return this.open(name, SpanKind.CLIENT, attributes, context.active());
  }

  server(name: string, attributes: Attributes, bytes: Uint8Array, atMs?: number): OpenSpan | undefined {
    const { ROOT_CONTEXT, SpanKind, trace } = this.#api;
    const from = decodeContext(bytes, this.#api);
    if (from === undefined) return undefined;
    return this.open(name, SpanKind.SERVER, attributes, trace.setSpanContext(ROOT_CONTEXT, from), atMs);
  }

  async during<T>(name: string, attributes: Attributes, work: () => Promise<T>): Promise<T> {
    const { SpanStatusCode, context, trace } = this.#api;
    const span = this.#tracer.startSpan(name, { attributes: attributes as Api.Attributes });
    try {
      return await context.with(trace.setSpan(context.active(), span), work);
    } catch (error) {
      span.setAttribute("error.type", isError(error) ? error.name : "unknown");
      span.setStatus({ code: SpanStatusCode.ERROR });
      throw error;
    } finally {
      span.end();
    }
  }

  within(headers: Readonly<Record<string, string | string[] | undefined>>, fn: () => void): void {
    const { context, propagation, trace } = this.#api;
    const active = context.active();
    if (trace.getSpan(active) !== undefined) fn();
    else context.with(propagation.extract(active, headers), fn);
  }

  open(
    name: string,
    kind: Api.SpanKind,
    attributes: Attributes,
    parent: Api.Context,
    atMs?: number,
  ): OtelSpan | undefined {
    const options = {
      kind,
      attributes: attributes as Api.Attributes,
      ...(atMs !== undefined && { startTime: atMs }),
    };
    const span = this.#tracer.startSpan(name, options, parent);
    return span.isRecording() ? new OtelSpan(this, this.#api, span, parent) : undefined;
  }
}

class OtelSpan implements OpenSpan {
  readonly context: Buffer;
  readonly #spans: OtelSpans;
  readonly #api: typeof Api;
  readonly #span: Api.Span;
  readonly #parent: Api.Context;

  constructor(spans: OtelSpans, api: typeof Api, span: Api.Span, parent: Api.Context) {
    this.#spans = spans;
    this.#api = api;
    this.#span = span;
    this.#parent = parent;
    this.context = encodeContext(span.spanContext());
  }

  child(name: string, attributes: Attributes, atMs?: number): OpenSpan {
    const { SpanKind, trace } = this.#api;
    const within = trace.setSpan(this.#parent, this.#span);
    return this.#spans.open(name, SpanKind.INTERNAL, attributes, within, atMs) ?? notRecorded;
  }

  end(attributes?: Attributes, error?: string, atMs?: number): void {
    if (attributes !== undefined) this.#span.setAttributes(attributes as Api.Attributes);
    if (error !== undefined) {
      this.#span.setAttribute("error.type", error);
      this.#span.setStatus({ code: this.#api.SpanStatusCode.ERROR });
    }
    this.#span.end(atMs);
  }
}

const notRecorded: OpenSpan = { context: Buffer.alloc(0), child: () => notRecorded, end() {} };

function encodeContext({ traceId, spanId, traceFlags, traceState }: Api.SpanContext): Buffer {
  const state = traceState?.serialize() ?? "";
  const kept = state.length <= traceStateCharsMax ? state : "";
  const bytes = Buffer.allocUnsafe(idsBytes + kept.length);
  bytes[0] = traceFlags;
  bytes.write(traceId, 1, "hex");
  bytes.write(spanId, 17, "hex");
  bytes.write(kept, idsBytes, "latin1");
  return bytes;
}

function decodeContext(bytes: Uint8Array, api: typeof Api): Api.SpanContext | undefined {
  const { length } = bytes;
  if (length < idsBytes || length > contextSizeBytesMax) return undefined;
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, length);
  const state = view.toString("latin1", idsBytes);
  const context: Api.SpanContext = {
    traceFlags: view[0]!,
    traceId: view.toString("hex", 1, 17),
    spanId: view.toString("hex", 17, idsBytes),
    isRemote: true,
    ...(state !== "" && { traceState: api.createTraceState(state) }),
  };
  return api.isSpanContextValid(context) ? context : undefined;
}
