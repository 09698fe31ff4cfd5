/** Passes the node's log lines, warnings and spans to the application's logger, process and tracer. */
import type { Log, UntypedLog } from "../../../telemetry/log.ts";
import type { OpenSpan, Spans } from "../../../telemetry/tracing.ts";
import { Flag, type Notice, type SpanRecord } from "../shared/messages.ts";
import { restoreError } from "../shared/sent-error.ts";

export function deliver(notice: Notice, flags: Int32Array, log: Log, spans: Spans | undefined): void {
  Atomics.sub(flags, Flag.unreadNotices, 1);
  if (notice.type === "log") {
    const { level, fields, err, message } = notice;
    (log as UntypedLog)[level]({ ...fields, ...(err && { err: restoreError(err) }) }, message);
  } else if (notice.type === "warning") {
    const { message, name, code, detail } = notice;
    process.emitWarning(message, { type: name, code, detail });
  } else {
    const { name, attributes, startMs, endMs } = notice.span;
    const span = spans?.server(name, attributes, notice.context, startMs);
    if (span !== undefined) replay(span, notice.span, endMs);
  }
}

/** Ends `span` as the record says, at `endMs` or else now. */
export function replay(span: OpenSpan, { attributes, error, children }: SpanRecord, endMs?: number): void {
  for (const child of children)
    replay(span.child(child.name, child.attributes, child.startMs), child, child.endMs);
  span.end(attributes, error, endMs);
}
