/** A test that can't run here is skipped with a reason, which the summary prints and CI checks. */
import { type ExecFileOptions, execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, beforeEach, type TestContext } from "vitest";
import { findProgram } from "../../scripts/programs.mjs";

/** Long enough to download and compile dependencies on a busy machine. */
const setUpMsMax = 600_000;

/** Skips the running test unless all programs are installed. */
export function needsPrograms(context: TestContext, ...names: string[]): void {
  const missing = names.find((name) => findProgram(name) === undefined);
  if (missing !== undefined) context.skip(`${missing} is not installed`);
}

/** `beforeAll` for a suite that needs programs. Without them, `setUp` doesn't run and every test is skipped. */
export function beforeAllWith(names: string[], setUp: () => unknown): void {
  if (names.every((name) => findProgram(name) !== undefined)) beforeAll(setUp, setUpMsMax);
  else beforeEach((context) => needsPrograms(context, ...names));
}

/** Runs a download or a build. A failure fails the suite, with the program's output. */
export async function runTool(name: string, args: string[], options: ExecFileOptions = {}): Promise<void> {
  await promisify(execFile)(name, args, { timeout: setUpMsMax, ...options });
}
