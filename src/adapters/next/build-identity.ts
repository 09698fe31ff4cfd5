/** Distinguishes an application's releases. `BUILD_ID` alone is enough only if Next.js generated it at random. */
import { createHash } from "node:crypto";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { HandlerContext } from "./types.ts";

const randomBuildId = /^[\w-]{21}$/;

export interface BuildIdentity {
  /** Part of the keys of pages. Empty in development. */
  readonly id: string;
  /** Part of the keys of `'use cache'` results. Empty if Next.js already puts a unique id in them. */
  readonly codeHash: string;
}

export async function identityOf({ dev, fs, serverDistDir = "" }: HandlerContext): Promise<BuildIdentity> {
  const read = async (name: string): Promise<string> =>
    (await fs?.readFile(`${serverDistDir}/../${name}`, "utf8").catch(() => "")) ?? "";
  const buildId = await read("BUILD_ID");
  // With a deployment id, Next.js 16 gives all builds the same build id.
  const deploymentId =
    process.env.NEXT_DEPLOYMENT_ID || deploymentIdIn(await read("required-server-files.json"));
  if (deploymentId) return { id: `${buildId}:${deploymentId}`, codeHash: "" };
  if (dev || buildId === "" || randomBuildId.test(buildId)) return { id: buildId, codeHash: "" };
  // `generateBuildId` may return the same id for different code.
  const codeHash = await hashOfCode(serverDistDir).catch(() => "");
  return { id: buildId + codeHash, codeHash };
}

function deploymentIdIn(manifest: string): string | undefined {
  try {
    return JSON.parse(manifest).config.deploymentId;
  } catch {
    return undefined;
  }
}

async function hashOfCode(folder: string): Promise<string> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  const scripts = entries.filter((entry) => entry.isFile() && entry.name.endsWith(".js"));
  const hash = createHash("sha256");
  for (const path of scripts.map(({ parentPath, name }) => join(parentPath, name)).sort()) {
    hash.update(await readFile(path));
  }
  return `:${hash.digest("hex").slice(0, 16)}`;
}
