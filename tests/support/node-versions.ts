/** Other versions of Node.js than the one that runs the tests, from the npm registry; fetched once and kept in `.artefacts`. */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { downloadEnv } from "./download-env.ts";

const folder = fileURLToPath(new URL("../../.artefacts/node-versions/", import.meta.url));
const fetchMsMax = 240_000;
const run = promisify(execFile);

/**
 * The Node.js binary for a major version: the running one if it matches, otherwise the latest release at
 * download time.
 */
export async function nodeBinary(major: number): Promise<string> {
  if (Number.parseInt(process.versions.node, 10) === major) return process.execPath;
  const kept = join(folder, String(major));
  const binary = join(kept, "package", "bin", "node");
  if (existsSync(binary)) return binary;
  // Unpack into a temporary folder, and rename it only when it is complete.
  const fresh = `${kept}.${process.pid}`;
  mkdirSync(fresh, { recursive: true });
  // Fetch the package for this OS and CPU directly. Going through the `node` package takes twice as long.
  const name = `node-${process.platform}-${process.arch}@${major}`;
  const packed = await run("npm", ["pack", "--silent", "--pack-destination", fresh, name], {
    env: downloadEnv,
    timeout: fetchMsMax,
  });
  await run("tar", ["-xzf", join(fresh, packed.stdout.trim()), "-C", fresh, "package/bin/node"], {
    timeout: fetchMsMax,
  });
  rmSync(join(fresh, packed.stdout.trim()));
  rmSync(kept, { recursive: true, force: true });
  renameSync(fresh, kept);
  return binary;
}
