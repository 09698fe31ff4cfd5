/** Fails a command: the message is written to stderr and the process exits with `exitCode`. */
export class CommandError extends Error {
  /** 2 for a usage error, 1 if a valid command failed. */
  readonly exitCode: 1 | 2;

  constructor(message: string, exitCode: 1 | 2, options: { cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "CommandError";
    this.exitCode = exitCode;
  }
}
