/** The signals that make a node reload its files. By default they end a process. This module loads before all others. */
import { isatty } from "node:tty";
import type { Log } from "../../telemetry/log.ts";

/** Log rotation commonly sends either. */
const signals = ["SIGHUP", "SIGUSR2"] as const;

export interface Reloadable {
  reload(): Promise<void>;
  /** Empty unless a reload was refused. */
  warnings(): readonly string[];
}

/** Ignores the signals while the command is unknown. The returned function restores their default, and raises one that arrived. */
export function holdReloadSignals(): () => void {
  let held: NodeJS.Signals | undefined;
  const hold = (signal: NodeJS.Signals): void => {
    held = signal;
  };
  for (const signal of signals) process.on(signal, hold);
  return () => {
    for (const signal of signals) process.off(signal, hold);
    if (held !== undefined) process.kill(process.pid, held);
  };
}

/** From now on, the signals reload whatever is in the returned list. */
export function listenForReload(log: Log): Reloadable[] {
  const files: Reloadable[] = [];
  for (const signal of signals) {
    process.on(signal, () => {
      log.info({ event: "reloading", signal }, `checking files for changes after ${signal}`);
      for (const file of files) void file.reload();
    });
  }
  return files;
}

/** Calls `closed` for a SIGHUP that comes from a closed terminal, which would otherwise leave an interactive command running unseen. */
export function onTerminalClosed(closed: () => void): void {
  if (!isatty(1)) return;
  process.on("SIGHUP", () => {
    if (!isatty(1)) closed();
  });
}
