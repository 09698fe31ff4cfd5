/** Runs the CLI of this checkout or of a release for the duration of one test. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { expect, onTestFinished } from "vitest";
import { Program } from "../../support/processes/node-process.ts";

export const checkout: string = fileURLToPath(new URL("../../..", import.meta.url));

export interface DevCluster {
  readonly program: Program;
  /** The HTTP URL of the first node. */
  readonly url: string;
  readonly redisPorts: readonly number[];
}

function spawn(folder: string, args: readonly string[]): Program {
  const program = new Program(args, join(folder, "dist", "cli", "main.js"));
  onTestFinished(async () => void (await program.kill()));
  return program;
}

/** Runs a command, which must succeed. `input` is a line for its standard input. */
export async function ringcache(folder: string, args: readonly string[], input?: string): Promise<void> {
  const program = spawn(folder, args);
  if (input !== undefined) program.send(input);
  expect((await program.exited).code, program.stderr).toBe(0);
}

/** `ringcache dev` on free ports, with one node unless `args` say otherwise. */
export async function startDev(folder: string, args: readonly string[] = []): Promise<DevCluster> {
  const ports = ["--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
  const program = spawn(folder, ["dev", "--nodes", "1", "--partitions", "2", ...ports, ...args]);
  await program.until(() => program.stdout.includes("Ctrl-C") || undefined, "dev starts", 60_000);
  const nodes = [...program.stdout.matchAll(/^ {2}node-\d+ +(\S+) +redis:\S+:(\d+)$/gm)];
  return { program, url: nodes[0]![1]!, redisPorts: nodes.map(([, , port]) => Number(port)) };
}

export function connect({ redisPorts }: DevCluster): Redis {
  const redis = new Redis(redisPorts[0]!, "127.0.0.1", {
    enableReadyCheck: false,
    retryStrategy: () => null,
  });
  onTestFinished(() => redis.disconnect());
  return redis;
}
