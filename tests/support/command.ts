/** Runs the command line in this process. */
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { run } from "../../src/cli/run.ts";
import type { Terminal } from "../../src/cli/terminal/terminal.ts";

/** Runs a command and returns its output and exit code. */
export async function ask(
  args: readonly string[],
  env: Terminal["env"] = {},
): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()];
  const written = Promise.all([text(stdout), text(stderr)]);
  const terminal = { stdin, stdout, stderr, env } as unknown as Terminal;
  const code = await run(args, terminal, (line) => void stderr.write(line));
  stdout.end();
  stderr.end();
  const [out, err] = await written;
  return { code, stdout: out, stderr: err };
}
