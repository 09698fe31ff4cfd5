/** A full-screen terminal view that is refreshed in place. The terminal's state is restored however the view ends. */
import type { Terminal } from "./terminal.ts";

/** The actions that keys are bound to. Other keys are ignored. */
export type Key = "quit" | "up" | "down" | "page-up" | "page-down" | "top" | "open" | "back" | Choice;

/** The sort order of the nodes, or `keys` to list the hottest keys instead. */
export type Choice = "load" | "memory" | "latency" | "name" | "keys";

const enter = "\x1b[?1049h\x1b[?25l";
const leave = "\x1b[?25h\x1b[?1049l";
const home = "\x1b[H";
const restOfLine = "\x1b[K";
const restOfScreen = "\x1b[J";

const keys: Readonly<Record<string, Key>> = {
  q: "quit",
  "\x03": "quit",
  "\x04": "quit",
  k: "up",
  "\x1b[A": "up",
  "\x1bOA": "up",
  j: "down",
  "\x1b[B": "down",
  "\x1bOB": "down",
  "\x1b[5~": "page-up",
  "\x1b[6~": "page-down",
  " ": "page-down",
  g: "top",
  l: "load",
  m: "memory",
  p: "latency",
  n: "name",
  h: "keys",
  "\x1b[H": "top",
  "\r": "open",
  "\x1b[C": "open",
  "\x1bOC": "open",
  "\x7f": "back",
  "\x1b[D": "back",
  "\x1bOD": "back",
};

/**
 * Decodes a chunk of input, which has several keystrokes if a key is held down. Unknown input is skipped one
 * character at a time.
 */
export function keysIn(typed: string): Key[] {
  // A lone ESC is the Escape key, because escape sequences arrive in one chunk.
  if (typed === "\x1b") return ["back"];
  const pressed: Key[] = [];
  for (let at = 0; at < typed.length;) {
    const sequence = Object.keys(keys)
      .filter((one) => typed.startsWith(one, at))
      .sort((a, b) => b.length - a.length)[0];
    if (sequence !== undefined) pressed.push(keys[sequence]!);
    at += sequence?.length ?? 1;
  }
  return pressed;
}

export interface ScreenEvents {
  key(key: Key): void;
  resized(): void;
}

export class Screen {
  readonly #terminal: Terminal;
  readonly #onKey: (typed: Buffer) => void;
  readonly #onResize: () => void;
  readonly #onSignal: () => void;
  readonly #onExit = (): void => this.close();
  #open = true;

  constructor(terminal: Terminal, { key, resized }: ScreenEvents) {
    this.#terminal = terminal;
    this.#onKey = (typed) => {
      for (const pressed of keysIn(typed.toString("latin1"))) key(pressed);
    };
    this.#onResize = resized;
    this.#onSignal = () => key("quit");
    const { stdin, stdout } = terminal;
    stdout.write(enter);
    stdout.on("resize", this.#onResize);
    if (stdin.isTTY) {
      stdin.setRawMode(true);
      stdin.on("data", this.#onKey);
      stdin.resume();
    }
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, this.#onSignal);
    process.on("exit", this.#onExit);
  }

  get columns(): number {
    // A pseudo-terminal reports 0 if its size was never set.
    return this.#terminal.stdout.columns || 80;
  }

  get rows(): number {
    return this.#terminal.stdout.rows || 24;
  }

  /** At most {@link rows} lines of at most {@link columns} characters. */
  draw(lines: readonly string[]): void {
    if (!this.#open) return;
    const text = lines
      .slice(0, this.rows)
      .map((line) => line + restOfLine)
      // No carriage return is needed: even in Node's raw mode, the terminal translates LF to CRLF.
      .join("\n");
    this.#terminal.stdout.write(`${home}${text}${restOfScreen}`);
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    const { stdin, stdout } = this.#terminal;
    stdout.off("resize", this.#onResize);
    if (stdin.isTTY) {
      stdin.off("data", this.#onKey);
      stdin.setRawMode(false);
      stdin.pause();
    }
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.off(signal, this.#onSignal);
    process.off("exit", this.#onExit);
    stdout.write(leave);
  }
}
