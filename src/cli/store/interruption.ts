const exitCodes = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

export interface Interruption {
  /** Resolves at the first signal, with the exit code that a shell would report for it. */
  readonly exitCode: Promise<number>;
  close(): void;
}

/** Catches the first signal that would end the process, unless a command has since installed its own listener for it. */
export function catchInterruption(): Interruption {
  const listeners = new Map<string, () => void>();
  const close = (): void => {
    for (const [signal, listener] of listeners) process.off(signal, listener);
  };
  const exitCode = new Promise<number>((resolve) => {
    for (const [signal, code] of Object.entries(exitCodes)) {
      const listener = (): void => {
        if (process.listeners(signal as NodeJS.Signals).at(-1) !== listener) return;
        close();
        resolve(code);
      };
      listeners.set(signal, listener);
      process.on(signal, listener);
    }
  });
  return { exitCode, close };
}
