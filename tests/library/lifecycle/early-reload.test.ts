/** Without `bindToProcess`, a process manager stops the old workers as soon as a new one listens. */
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { Program } from "../../support/processes/node-process.ts";
import { folder } from "../../support/servers/test-store.ts";

test.each([1, 3])(
  "%i workers hand their sessions to a successor that joins after the signal",
  async (count) => {
    const store = await folder.start();
    const program = fileURLToPath(new URL("early-reload.mjs", import.meta.url));
    const primary = new Program([store.url, `${count}`], program);
    onTestFinished(() => primary.kill().then(() => store.stop()));
    expect((await primary.exited).code, primary.stderr).toBe(0);
    expect(Number(primary.stdout)).toBe(20);
  },
);
