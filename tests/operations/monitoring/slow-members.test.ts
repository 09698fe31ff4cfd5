/** Checks that real processes which are throttled or paused are named, and that a calm one isn't. */
import { existsSync, mkdirSync, mkdtempSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { ask } from "../../support/command.ts";
import { Program } from "../../support/processes/node-process.ts";

const script = fileURLToPath(new URL("slow-member.mjs", import.meta.url));
const waitMs = 120_000;

/** Gives the process a quarter of a core, with cgroups of version 1 or 2. Returns false if neither is writable. */
function limitCpu(program: Program): boolean {
  const hierarchies = { "/sys/fs/cgroup/cpu": "cpu.cfs_quota_us", "/sys/fs/cgroup": "cpu.max" };
  return Object.entries(hierarchies).some(([root, quotaFile]) => {
    const folder = join(root, `ringcache-test-${program.pid}`);
    try {
      mkdirSync(folder);
    } catch {
      return false;
    }
    onTestFinished(() => program.kill().then(() => rmdirSync(folder)));
    if (!existsSync(join(folder, quotaFile))) return false;
    writeFileSync(join(folder, quotaFile), "25000");
    writeFileSync(join(folder, "cgroup.procs"), String(program.pid));
    return true;
  });
}

/** Resolves with the causes whose gauge is 1. */
async function causesOf(program: Program): Promise<string[]> {
  program.send("metrics");
  await program.until(() => /cause="paused"\} \d/.exec(program.stdout) ?? undefined, "metrics", waitMs);
  return [...program.stdout.matchAll(/^ringcache_slow_member\{cause="(\w+)"\} 1$/gm)].map(
    ([, cause]) => cause!,
  );
}

test("the status, a metric and one process warning name each slow member and its cause", {
  timeout: 3 * waitMs,
}, async ({ annotate }) => {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-slow-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const start = (node: string): Promise<Program> => {
    const program = new Program([dir, node], script);
    onTestFinished(async () => void (await program.kill()));
    return program.until(() => (program.stdout.includes("ready") ? program : undefined), node, waitMs);
  };
  const [calm, paused, busy] = [await start("calm"), await start("paused"), await start("busy")];

  // Without a limit, a busy application doesn't stall its node's thread.
  const isLimited = [calm, busy].every(limitCpu);
  if (!isLimited) await annotate("no cgroup is writable, so the CPU limit is not tested");
  busy.send("spin");
  let ticks = 0;
  const pausing = setInterval(() => paused.signal(ticks++ % 2 === 0 ? "SIGSTOP" : "SIGCONT"), 450);
  onTestFinished(() => clearInterval(pausing));

  const slow = [
    ...(isLimited ? [{ program: busy, text: /busy is stalled \d+% .*its CPU limit throttles it/ }] : []),
    { program: paused, text: /paused is stalled \d+% .*its process is paused/ },
  ];
  for (const { program, text } of slow)
    await program.until(() => text.exec(program.stderr) ?? undefined, "a process warning", waitMs);
  const warnings = async (): Promise<string[]> =>
    JSON.parse((await ask(["status", "--json", "--coordination", dir])).stdout).warnings;
  await expect
    .poll(warnings, { timeout: waitMs })
    .toEqual(slow.map(({ text }) => expect.stringMatching(text)));

  const members = [calm, paused, busy];
  expect(await Promise.all(members.map(causesOf))).toEqual([[], ["paused"], isLimited ? ["cpu_limit"] : []]);
  const counts = members.map(({ stderr }) => stderr.split("[RINGCACHE_CLUSTER]").length - 1);
  expect(counts).toEqual([0, 1, isLimited ? 1 : 0]);
});
