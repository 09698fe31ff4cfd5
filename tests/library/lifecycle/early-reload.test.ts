/** Without `bindToProcess`, a process manager stops the old workers as soon as a new one listens. */
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { Program } from "../../support/processes/node-process.ts";
import { folder } from "../../support/servers/test-store.ts";

async function outputOf(script: string, ...args: string[]): Promise<string> {
  const store = await folder.start();
  const primary = new Program([store.url, ...args], fileURLToPath(new URL(script, import.meta.url)));
  onTestFinished(() => primary.kill().then(() => store.stop()));
  expect((await primary.exited).code, primary.stderr).toBe(0);
  return primary.stdout.trim();
}

test.each([1, 3])(
  "%i workers hand their sessions to a successor that joins after the signal",
  async (count) => {
    expect(await outputOf("early-reload.mjs", `${count}`)).toBe("20");
  },
);

test.each([
  ["a signal without a listener", "SIGTERM"],
  ["a signal whose listener exits", "SIGINT"],
  ["disconnect()", "disconnect"],
])("the last worker, stopped by %s, waits for a successor that starts slowly", async (_, ending) => {
  expect(await outputOf("slow-reload.mjs", ending, "continues")).toBe("20");
});

test("the last worker waits for a successor that still loads its modules", async ({ skip }) => {
  if (process.platform !== "linux") skip("only Linux lists a process's siblings");
  expect(await outputOf("slow-reload.mjs", "SIGTERM", "loads")).toBe("20");
});

test.each(["dies", "hangs", "idles"])(
  "the last worker stops if its successor %s while it starts",
  async (fate) => {
    expect(await outputOf("slow-reload.mjs", "SIGTERM", fate)).toBe("stopped");
  },
);
