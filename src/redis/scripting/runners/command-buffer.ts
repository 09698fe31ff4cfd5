/** Collects the commands whose replies a long script discards, so that they are executed in batches. */
import { Need, type ScriptCommand } from "../../lua/run.ts";

/** A script with more commands is long. Up to here, each write is replicated before the next command starts. */
export const shortCommandsMax = 64;
const batchCommandsMax = 1_024;
const batchArgumentsMax = 16_384;
const batchBytesMax = 1024 * 1024;

/** Stands in for a reply that the script discards. */
export const discardedReply: Buffer = Buffer.from(":0\r\n");

/** Which commands the script waits for, only to see whether they fail. */
export interface Checks {
  /** The script waits for all commands from this position on. */
  readonly checkedFrom: number;
  /**
   * If false, a rerun may be impossible, so the script waits for all commands except deletions, which can't
   * fail because of the data.
   */
  readonly isSpeculative: boolean;
}

export class CommandBuffer {
  readonly #checks: Checks;
  #commands: ScriptCommand[] = [];
  #arguments = 0;
  #sizeBytes = 0;
  #count = 0;

  constructor(checks: Checks) {
    this.#checks = checks;
  }

  /** Returns whether the script may continue before the command is executed. If not, it waits for the last reply of {@link take}. */
  add(command: ScriptCommand): boolean {
    const { args, need } = command;
    const position = this.#count++;
    this.#commands.push(command);
    if (position < shortCommandsMax) return false;
    if (need !== Need.effect && (need !== Need.success || this.#isChecked(position, args[0]!))) return false;
    this.#arguments += args.length;
    for (const { length } of args) this.#sizeBytes += length;
    return (
      this.#commands.length < batchCommandsMax &&
      this.#arguments < batchArgumentsMax &&
      this.#sizeBytes < batchBytesMax
    );
  }

  take(): ScriptCommand[] {
    const commands = this.#commands;
    this.#commands = [];
    this.#arguments = 0;
    this.#sizeBytes = 0;
    return commands;
  }

  #isChecked(position: number, name: Buffer): boolean {
    const { checkedFrom, isSpeculative } = this.#checks;
    return (
      position >= checkedFrom || !(isSpeculative || /^(del|unlink)$/i.test(name.toString("latin1", 0, 7)))
    );
  }
}
