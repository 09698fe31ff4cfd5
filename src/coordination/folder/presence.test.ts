import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { LocalPresence } from "./presence.ts";

const built = (name: string): string => JSON.stringify(new URL(`../../../build/${name}.js`, import.meta.url));

// Socket files work everywhere, so Linux also tests the macOS variant.
test.each([...new Set([process.platform, "darwin" as const])])(
  "with the sockets of %s, a paused process is never absent, and a killed one is",
  async (os) => {
    const name = randomUUID();
    const program = `
      import { systemRuntime } from ${built("base/runtime")};
      import { LocalPresence } from ${built("coordination/folder/presence")};
      new LocalPresence(systemRuntime, "${os}").registerPresence("${name}");
      process.stdin.resume();
      console.log("ready");`;
    const child = spawn(process.execPath, ["--input-type=module", "-e", program]);
    const presence = new LocalPresence(runtime, os);
    onTestFinished(() => {
      child.kill("SIGKILL");
      presence.close();
    });
    await once(child.stdout, "data");
    expect(await presence.probePresence(name, 30_000)).toBe("present");

    child.kill("SIGSTOP");
    await expect.poll(() => presence.probePresence(name, 200)).toBe("unknown");
    // More than a listen backlog holds.
    const answers = await Promise.all(Array.from({ length: 1_000 }, () => presence.probePresence(name, 20)));
    expect(new Set(answers)).toEqual(new Set(["unknown"]));
    child.kill("SIGCONT");
    expect(await presence.probePresence(name, 30_000)).toBe("present");

    child.kill("SIGKILL");
    await once(child, "exit");
    expect(await presence.probePresence(name, 30_000)).toBe("absent");
  },
);
