/** Every way in which a process ends saves its backed cache, or says that it hasn't. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { projectOf } from "../../docs/recipes/recipe-process.ts";
import { Program } from "../../support/processes/node-process.ts";

const lost = /RINGCACHE_EXIT.* loses 1 unsaved entry of "rows"/;

/** In `code`, `define(before)` returns a backed cache whose `save` calls `before` for each change, and then prints its key. */
function run(open: string, code: string, options = "", project = projectOf("")) {
  const script = join(project, `${crypto.randomUUID()}.mjs`);
  writeFileSync(
    script,
    `import { setTimeout as sleep } from "node:timers/promises";
      import { ${open} } from "ringcache";
      import { backedCache } from "ringcache/store";
      const cache = await ${open}({ coordination: ${JSON.stringify(join(project, "store"))}, partitions: 4, ${options} });
      const define = (before = () => {}, delay = "1h") => backedCache(cache, "rows", {
        load: () => new Map(),
        async save(changes) {
          for (const { key } of changes) await before(key), console.log("saved", key);
        },
        delay,
      });
      const fail = (key) => { throw new Error("bad row " + key); };
      const serve = () => (console.log("serving"), setInterval(() => {}, 1_000));
      ${code}`,
  );
  const program = new Program([], script);
  onTestFinished(async () => void (await program.kill()));
  const printed = (text: string) =>
    program.until(() => program.stdout.includes(text) || undefined, text, 90_000);
  const ended = async (signal?: NodeJS.Signals) => {
    if (signal !== undefined) await printed("serving").then(() => program.signal(signal));
    const exit = await program.exited;
    const saved = [...new Set(program.stdout.match(/(?<=^saved ).*/gm))];
    return { end: exit.signal ?? exit.code, saved, stderr: program.stderr };
  };
  return { program, project, printed, ended };
}

test.each([
  [
    "its save has failed once",
    `let calls = 0;
      await define((key) => calls++ === 0 && fail(key), "1s").set("a", 1);
      await sleep(3_000);`,
  ],
  ["it has defined the name twice", `await define().set("a", 1); define();`],
])("a script saves when its event loop empties, although %s", async (_, code) => {
  expect(await run("sharedCache", code).ended()).toEqual({ end: 0, saved: ["a"], stderr: "" });
});

test("a typo in save causes a warning when its first retry fails", async () => {
  const code = `let calls = 0;
      process.on("warning", () => console.log("calls", calls));
      await define(() => (calls++, db.qeury()), "1s").set("a", 1);
      serve();`;
  const { program, printed } = run("sharedCache", code);
  await printed("calls 2");
  await expect
    .poll(() => program.stderr)
    .toMatch(/RINGCACHE_DATA.*could not save entries of "rows": ReferenceError at /);
});

describe.each(["sharedCache", "createCache"])("with %s", (open) => {
  const start = run.bind(undefined, open);

  test.each(["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR2"] as const)(
    "a lone process saves on %s without bindToProcess()",
    async (signal) => {
      const { ended } = start(`await define(() => sleep(50)).set("a", 1); serve();`);
      expect(await ended(signal)).toEqual({ end: signal, saved: ["a"], stderr: "" });
    },
  );

  test.each([
    // `createCache` keeps the process alive.
    open === "sharedCache"
      ? ["an empty event loop", "", undefined]
      : ["an exception", "throw new Error();", undefined],
    ["process.exit(0)", "process.exit(0);", undefined],
    ["SIGTERM", "serve();", "SIGTERM"],
    ["a listener of SIGTERM", `process.on("SIGTERM", () => process.exit(0)); serve();`, "SIGTERM"],
  ] as const)("a loss at %s makes the exit code 1, and its warning names no key", async (_, code, signal) => {
    const { end, stderr } = await start(`await define(fail).set("s3cr3t", 1);\n${code}`).ended(signal);
    expect([end, stderr]).toEqual([1, expect.stringMatching(lost)]);
    expect(stderr).not.toContain("s3cr3t");
  });

  test("a loss rejects close(), but entries that another process or a data folder keeps are none", async () => {
    const closing = `await define(fail).set("a", 1);
      console.log(await cache.close().then(() => "closed", ({ code, cause }) => code + " " + cause.message));`;
    const lone = start(closing);
    const withDisk = start(closing, `data: { dir: ${JSON.stringify(join(lone.project, "data"))} }`);
    const other = start("await cache.bindToProcess(); serve();");
    await other.printed("serving");
    const all = [lone, withDisk, start(closing, "", other.project)];
    for (const { ended } of all)
      expect(await ended()).toMatchObject({ end: 0, stderr: expect.stringContaining("RINGCACHE_EXIT") });
    expect(all.map(({ program }) => program.stdout.trim())).toEqual([
      'SAVE_FAILED could not save "a" of "rows": bad row a',
      "closed",
      "closed",
    ]);
    // The process that holds the entry now doesn't define the backed cache.
    expect(await other.ended("SIGTERM")).toMatchObject({ end: 1, stderr: expect.stringMatching(lost) });
  });

  test.each([
    open === "createCache"
      ? (["close()", "await cache.close();", undefined] as const)
      : ([
          "a listener of SIGTERM",
          `process.on("SIGTERM", () => process.exit()); serve();`,
          "SIGTERM",
        ] as const),
  ] as const)("%s waits for an import that is saved row by row for over 10 s", async (_, code, signal) => {
    const importing = `const rows = define(() => sleep(5), "1s");
      await Promise.all(Array.from({ length: 2_000 }, (_, i) => rows.set(String(i), i)));`;
    const { end, saved, stderr } = await start(importing + code).ended(signal);
    expect([end, saved.length, stderr]).toEqual([0, 2_000, ""]);
  });
});
