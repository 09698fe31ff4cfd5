/** The kind of key access that failed: `parse` reads a stored number, `set` replaces a value, `update` modifies a counter or a collection. */
export type Access = "read" | "parse" | "set" | "update" | "expire";

/** Aborts a native script. As in Redis, earlier writes are not rolled back. */
export class ScriptError extends Error {
  /** Undefined for malformed arguments. With `keyIndex`, it selects the line number in the error reply. */
  readonly access: Access | undefined;
  readonly keyIndex: number;

  constructor(message: string, access?: Access, keyIndex = 0) {
    super(message);
    this.access = access;
    this.keyIndex = keyIndex;
  }
}

export const notAnInteger = "ERR value is not an integer or out of range";
export const notANumber = "ERR value is not a valid float";
export const missingArgument = "ERR Lua redis lib command arguments must be strings or integers";
