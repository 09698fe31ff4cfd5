/** The log of a running node: one line per event, JSON for machines or coloured text for people. */
import { type Logger, pino } from "pino";
import type { Log, LogControl, LogThreshold } from "../../telemetry/log.ts";
import type { LogSink } from "../terminal/log-sink.ts";
import { printable } from "../terminal/printable.ts";

export interface LogOptions {
  readonly level: LogThreshold;
  /** `auto`: human if stdout is a terminal, else json. */
  readonly format: "auto" | "human" | "json";
  /** Takes the lines. */
  readonly outlet: Pick<LogSink, "write" | "recovered" | "defects">;
}

/** `child(fields)` makes one that adds fields to every line. */
export interface RootLog extends Log {
  child(fields: object): Log;
  /** Also for its children. */
  readonly control: LogControl;
}

/** A pino logger. */
export async function createLog({ level, format, outlet }: LogOptions): Promise<RootLog> {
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
      // Whatever name a caller gives the error, it is written with type, message and stack.
      serializers: { err: pino.stdSerializers.err, error: pino.stdSerializers.err },
      hooks: {
        logMethod(args, method) {
          const [fields] = args as [{ event?: string; err?: unknown }];
          if (fields.event !== "defect-survived" || outlet.defects.add(fields.err)) method.apply(this, args);
        },
      },
      formatters: { level: (label: string) => ({ level: label }) },
      // pino-pretty spreads what is under pino's error key over many lines; under a key that isn't used it stays on one.
      ...(human && { errorKey: "thrown" }),
    },
    { write: (line: string) => outlet.write(formatted(line)) },
  );
  outlet.recovered = (lines) =>
    log.warn({ event: "log-dropped", lines }, `dropped ${lines} log lines: the output was not writable`);
  const set = (next: LogThreshold): void => {
    for (const one of [log, ...children]) one.level = next;
  };
  return Object.assign(log, { control: { initial: level, set } });
}

/** Not pino-pretty's own stream: what was logged before an exit would be lost in it. */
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
