/** Records spans on the node's thread, to be replayed on the application's thread, which has the tracer. */
import type { Runtime } from "../../../base/runtime.ts";
import type { Attributes, OpenSpan, OperationSpans } from "../../../telemetry/tracing.ts";
import type { SpanRecord } from "../shared/messages.ts";

/** A span that the application has started for an operation. */
export interface StartedSpan {
  readonly context: Buffer;
  ended(record: SpanRecord): void;
}

const noContext = Buffer.alloc(0);

export class SpanRecorder implements OperationSpans {
  /** The application's span for the operation that is about to begin. {@link client} consumes it. */
  current: StartedSpan | undefined;
  readonly #runtime: Runtime;
  readonly #served: (context: Uint8Array, record: SpanRecord) => void;

  /** `served` receives the spans of other nodes' requests. */
  constructor(runtime: Runtime, served: (context: Uint8Array, record: SpanRecord) => void) {
    this.#runtime = runtime;
    this.#served = served;
  }

  client(name: string, attributes: Attributes): OpenSpan | undefined {
    const { current } = this;
    this.current = undefined;
    return current && this.#open(name, attributes, current);
  }

  server(name: string, attributes: Attributes, context: Uint8Array): OpenSpan {
    const own = Uint8Array.from(context);
    return this.#open(name, attributes, { context: noContext, ended: (record) => this.#served(own, record) });
  }

  #open(name: string, first: Attributes, { context, ended }: StartedSpan): OpenSpan {
    const runtime = this.#runtime;
    const [startMs, fromMs] = [runtime.wallMs(), runtime.monotonicMs()];
    const children: SpanRecord[] = [];
    const child = { context: noContext, ended: (record: SpanRecord): void => void children.push(record) };
    return {
      context,
      child: (childName, attributes) => this.#open(childName, attributes, child),
      end: (last, error) => {
        const endMs = startMs + runtime.monotonicMs() - fromMs;
        ended({ name, attributes: { ...first, ...last }, error, startMs, endMs, children });
      },
    };
  }
}
