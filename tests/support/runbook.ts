/** Commands of the manual, run by a shell as they are printed. */
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { programPath } from "../../scripts/programs.mjs";
import { type NodeOptions, NodeProcess } from "./processes/node-process.ts";

const root = join(import.meta.dirname, "../..");

/** The text under a heading, up to the next heading of the first three levels. */
export function sectionOf(page: string, heading: string): string {
  const sections = readFileSync(join(root, "docs", page), "utf8").split(/^#{1,3} /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`${page} has no section "${heading}"`);
  return section;
}

/** The lines of a section's `sh` blocks, in order. */
export function commandsOf(page: string, heading: string): string[] {
  const blocks = sectionOf(page, heading).matchAll(/```sh\n(.*?)\n *```/gs);
  return [...blocks].flatMap(([, block]) => block!.split("\n").map((line) => line.trim()));
}

/** The first inline code of a section that starts with `start`. */
export function inlineCommand(page: string, heading: string, start: string): string {
  const prose = sectionOf(page, heading).replace(/```.*?```/gs, "");
  const found = [...prose.matchAll(/`([^`]+)`/g)].find(([, code]) => code!.startsWith(start));
  if (found === undefined) throw new Error(`"${heading}" in ${page} has no command "${start}"`);
  return found[1]!;
}

export interface ShellResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A shell in `dir` that finds `ringcache` and `nats-server`. */
export class Shell {
  readonly env: Record<string, string>;
  /** Text in the manual, and what it stands for here. */
  readonly placeholders: Record<string, string> = {};
  readonly #dir: string;

  constructor(dir: string) {
    this.#dir = dir;
    const bin = join(dir, "bin");
    mkdirSync(bin);
    const script = `#!/bin/sh\nexec "${process.execPath}" "${join(root, "dist/cli/main.js")}" "$@"\n`;
    writeFileSync(join(bin, "ringcache"), script, { mode: 0o755 });
    this.env = { PATH: `${bin}:${dirname(programPath("nats-server"))}:${process.env.PATH}` };
  }

  /** The command with its placeholders filled in. */
  filled(command: string): string {
    return Object.entries(this.placeholders).reduce((text, [from, to]) => text.replaceAll(from, to), command);
  }

  /** Runs a `ringcache start` line in the background, with more arguments. */
  spawn(command: string, options: NodeOptions): NodeProcess {
    const [, args] = /^ringcache start (.*)/.exec(this.filled(command))!;
    return new NodeProcess({ ...options, launcher: ["sh", "-c", `cd "$0" && exec "$@" ${args}`, this.#dir] });
  }

  async run(command: string, input = ""): Promise<ShellResult> {
    const running = promisify(execFile)("sh", ["-c", this.filled(command)], {
      cwd: this.#dir,
      env: this.env,
    });
    running.child.stdin!.on("error", () => {}).end(input);
    const { code = 0, stdout, stderr } = await running.catch((error) => error);
    return { code, stdout, stderr };
  }

  /** Returns the output. Throws unless the exit code is 0. */
  async succeed(command: string, input = ""): Promise<string> {
    const { code, stdout, stderr } = await this.run(command, input);
    if (code !== 0) throw new Error(`${command} exited with ${code}\n${stdout}${stderr}`);
    return stdout;
  }
}
