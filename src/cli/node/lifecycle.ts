/** Process lifecycle for long-running commands: stop signals, uncaught exceptions and a shutdown timeout. */
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

/** A Ctrl-C under `npm run` arrives twice, from the terminal and from npm; within this time it counts once. */
const sameSignalMs = 250;

export interface StopRequest {
  /**
   * Resolves with the source of the first stop request: SIGINT, SIGTERM, SIGQUIT, or the argument of
   * {@link request}.
   */
  readonly requested: Promise<string>;
  /**
   * Requests a graceful stop. The next signal still counts as the first and doesn't force an exit, because a
   * supervisor sends one anyway.
   */
  request(by: string): void;
}

/**
 * Installs signal handlers: the first signal requests a graceful stop, and a second one exits immediately
 * with code 1.
 */
export function listenForStop(runtime: Runtime, log: Log): StopRequest {
  let firstMs: number | undefined;
  const { promise: requested, resolve: request } = Promise.withResolvers<string>();
  const onSignal = (name: NodeJS.Signals): void => {
    const nowMs = runtime.monotonicMs();
    if (firstMs === undefined) {
      firstMs = nowMs;
      request(name);
    } else if (nowMs - firstMs > sameSignalMs) {
      log.warn({ event: "killed", signal: name }, "stopped at once by a second signal");
      process.exit(1);
    }
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGQUIT"] as const) process.on(signal, onSignal);
  return { requested, request };
}

/** Exits on an uncaught exception, because the process's state can no longer be trusted. The other nodes take over. */
export function exitOnInternalError(log: Log): void {
  // Any value can be thrown, and an error in this handler would end the process without a log line.
  process.on("uncaughtException", (err: unknown) => {
    log.error({ event: "defect", err }, `exiting after an internal error: ${messageOf(err)}`);
    process.exit(1);
  });
}

/** Runs `stop`; ends the process with exit code 1 if that takes longer than `withinMs`. */
export async function stopWithin(
  runtime: Runtime,
  log: Log,
  withinMs: number,
  stop: () => Promise<void>,
): Promise<void> {
  const timer = runtime.after(withinMs, () => {
    log.error({ event: "stop-timeout", withinMs }, "shutdown timed out");
    process.exit(1);
  });
  await stop();
  timer.cancel();
}
