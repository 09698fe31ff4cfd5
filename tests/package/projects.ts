/** Installs the working tree into projects outside the checkout. */
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

export const root: string = fileURLToPath(new URL("../..", import.meta.url));
const tools = join(root, ".artefacts", "install-tools");
const npmFlags = ["--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"];

/** Resolves with stdout; rejects with all output if the command fails. */
export function run(
  cwd: string,
  command: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    // A git hook's variables would point git at the checkout.
    const withoutGit = {
      ...process.env,
      GIT_DIR: undefined,
      GIT_INDEX_FILE: undefined,
      GIT_WORK_TREE: undefined,
    };
    execFile(command, args, { cwd, env: { ...withoutGit, ...env }, timeout: 400_000 }, (error, stdout) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${error.message}\n${stdout}`));
    });
  });
}

/** The path of a command that is installed in a project, or by {@link installTools}. */
export function bin(command: string, project: string = tools): string {
  return join(project, "node_modules", ".bin", command);
}

/**
 * The tools have their own lock file because they would double the time of every `npm ci` and git install.
 */
export async function installTools(): Promise<void> {
  cpSync(new URL("tools", import.meta.url), tools, { recursive: true });
  await run(tools, "npm", ["install", ...npmFlags]);
}

/** Commits the working tree, uncommitted changes included, to a new repository and returns its git URL. */
export async function createRepository(folder: string): Promise<string> {
  const files = await run(root, "git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
  for (const file of files.split("\0")) {
    if (file !== "" && existsSync(join(root, file))) cpSync(join(root, file), join(folder, file));
  }
  const identity = ["-c", "user.name=test", "-c", "user.email=test@example.invalid"];
  await run(folder, "git", ["init", "--quiet"]);
  await run(folder, "git", ["add", "."]);
  await run(folder, "git", [...identity, "commit", "--quiet", "--no-gpg-sign", "--message=Snapshot"]);
  return `git+${pathToFileURL(folder)}`;
}

/** Returns the path of the tarball. */
export async function pack(folder: string): Promise<string> {
  return join(folder, (await run(root, "npm", ["pack", "--silent", "--pack-destination", folder])).trim());
}

export async function createProject(folder: string, dependencies: readonly string[]): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, "package.json"), '{ "name": "application", "private": true }');
  await run(folder, "npm", ["install", ...npmFlags, ...dependencies]);
}
