/** Checks the rule of `src/library/loads/load-model.test.ts` across concurrent processes. */

import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { ownNats } from "../support/processes/application.ts";
import { Program } from "../support/processes/node-process.ts";

interface Call {
  readonly key: string;
  readonly isForced: boolean;
  readonly start: number;
  readonly end?: number;
  readonly value?: number;
  readonly error?: string;
}

test("in three processes no load returns a value from before a finished forced refresh, and every error has its cause", async () => {
  const common = { coordination: (await ownNats()).url, requestDeadlineMs: 60_000 };
  const programs = [{}, { near: { maxMemory: "1mb" } }, { role: "client" }].map(
    (own, i) =>
      new Program(
        [JSON.stringify({ ...common, ...own }), `${i + 1}`],
        fileURLToPath(new URL("loader.mjs", import.meta.url)),
      ),
  );
  onTestFinished(() => Promise.all(programs.map((program) => program.kill())).then(() => {}));
  const lines = (index: number) =>
    Promise.all(
      programs.map((one) =>
        one.until(() => one.stdout.split("\n").slice(0, -1)[index], "the loader prints a line", 120_000),
      ),
    );
  await lines(0);
  for (const program of programs) program.send("go");
  const calls = (await lines(1)).flatMap((line) => JSON.parse(line) as Call[]);

  const refreshes = calls.filter(({ isForced, error }) => isForced && error === undefined);
  const isOutdated = ({ key, start, value }: Call): boolean =>
    value !== undefined &&
    refreshes.some((forced) => forced.key === key && forced.end! < start && value < forced.start);
  expect(calls.filter(isOutdated)).toEqual([]);
  expect(refreshes.length).toBeGreaterThan(200);
  expect(new Set(calls.map(({ error }) => error))).toEqual(new Set([undefined, "FACTORY_FAILED 404"]));
});
