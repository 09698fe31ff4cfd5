/** An application's folder, with this tree's build and the packages of a project in `tests/support/projects`. */
import { globSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { installBuild, installProject, root } from "../upstream.ts";

/** Returns the folder of the installed packages. Each test file has its own, because the files run in parallel. */
export function installDevelopmentTools(name: string, flags: readonly string[] = []): string {
  const folder = `${name}-for-${basename(expect.getState().testPath!, ".test.ts")}`;
  return join(installProject(`tests/support/projects/${name}`, folder, flags), "node_modules");
}

/** The folder exists until the test ends. */
export function projectWith(tools: string, files: Readonly<Record<string, string>>): string {
  const project = mkdtempSync(join(tmpdir(), "development-"));
  onTestFinished(() => rmSync(project, { recursive: true }));
  // A copy, because test runners would transform a linked package.
  installBuild(project);
  const packages = [join(root, "node_modules"), tools].flatMap((modules) =>
    globSync(["[!@.]*", "@*/*"], { cwd: modules }).map((name) => [name, join(modules, name)] as const),
  );
  for (const [name, path] of new Map(packages)) {
    mkdirSync(dirname(join(project, "node_modules", name)), { recursive: true });
    symlinkSync(path, join(project, "node_modules", name));
  }
  for (const [name, text] of Object.entries({ "package.json": "{}", ...files })) {
    mkdirSync(dirname(join(project, name)), { recursive: true });
    writeFileSync(join(project, name), text);
  }
  return project;
}
