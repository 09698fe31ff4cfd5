/** The log of a running node: one line per event, JSON for machines or coloured text for people. */
import { type Logger, pino } from "pino";
import type { Log, LogControl, LogThreshold } from "../../telemetry/log.ts";
import type { LogSink } from "../terminal/log-sink.ts";
import { printable } from "../terminal/printable.ts";

export interface LogOptions {
  readonly level: LogThreshold;
  /** `auto`: human if stdout is a terminal, else json. */
  readonly format: "auto" | "human" | "json";
  /** Receives the formatted lines. */
  readonly sink: Pick<LogSink, "write" | "recovered" | "internalErrors">;
}

/** `child(fields)` creates a logger that adds those fields to every line. */
export interface RootLog extends Log {
  child(fields: object): Log;
  /** Changes the level of this logger and its children. */
  readonly control: LogControl;
}

/** A pino logger. */
export async function createLog({ level, format, sink }: LogOptions): Promise<RootLog> {
  const isTerminal = process.stdout.isTTY === true;
  const human = format === "human" || (format === "auto" && isTerminal);
  const formatted = human ? await prettyLines(isTerminal) : (line: string) => line;
  const children: Logger[] = [];
  const log = pino(
    {
      level,
      onChild: (child) => void children.push(child),
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      // Under either field name, an error is logged with its type, message and stack.
      serializers: { err: pino.stdSerializers.err, error: pino.stdSerializers.err },
      hooks: {
        logMethod(args, method) {
          const [fields] = args as [{ event?: string; err?: unknown }];
          if (fields.event !== "defect-survived" || sink.internalErrors.add(fields.err))
            method.apply(this, args);
        },
      },
      formatters: { level: (label: string) => ({ level: label }) },
      // pino-pretty prints the value of pino's error key on several lines. Naming an unused key keeps errors
      // on one line.
      ...(human && { errorKey: "thrown" }),
    },
    { write: (line: string) => sink.write(formatted(line)) },
  );
  sink.recovered = (lines) =>
    log.warn({ event: "log-dropped", lines }, `dropped ${lines} log lines: the output was not writable`);
  const set = (next: LogThreshold): void => {
    for (const one of [log, ...children]) one.level = next;
  };
  return Object.assign(log, { control: { initial: level, set } });
}

/** Avoids pino-pretty's own stream, which would lose lines logged just before an exit. */
async function prettyLines(colorize: boolean): Promise<(line: string) => string> {
  const { prettyFactory } = await import("pino-pretty");
  return prettyFactory({
    colorize,
    singleLine: true,
    errorLikeObjectKeys: [],
    translateTime: "SYS:HH:MM:ss.l",
    messageFormat: (line, key) => printable(String(line[key])),
  });
}
