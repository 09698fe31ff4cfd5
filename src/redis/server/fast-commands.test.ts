import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { encode, RespConnection } from "../../../tests/support/redis/resp.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { dataCommands } from "../commands/data/data-commands.ts";

const names = Object.keys(dataCommands).filter((name) => dataCommands[name]!.decoder !== undefined);
const request = fc.tuple(
  fc.mixedCase(fc.constantFrom(...names)),
  fc.constantFrom("a", "b", "c", "d", "e", "f", ""),
  fc.array(fc.constantFrom("0", "-1", "-0", "900000", "1.5", "1e3", "inf", "007", "", "x", "EX", "nx"), {
    maxLength: 3,
  }),
);

/** Inline requests bypass the decoders. */
const inline = (args: string[]) => Buffer.from(`${args.map((arg) => `"${arg}"`).join(" ")}\r\n`);

test("every decoder replies as its planner does, for local and routed keys", async () => {
  const cluster = await MemoryCluster.start();
  onTestFinished(() => cluster.close());
  // All runs must see the same remaining TTLs.
  const clock = vi.spyOn(systemRuntime, "wallMs").mockReturnValue(systemRuntime.wallMs());
  onTestFinished(() => clock.mockRestore());
  const client = await RespConnection.connect(cluster.servers[0]!.port);
  onTestFinished(() => client.close());
  const repliesTo = async (requests: Buffer[]) => {
    await client.command("FLUSHALL");
    await client.send(Buffer.concat(requests));
    const replies: string[] = [];
    for (const _ of requests) replies.push(String(await client.reply()));
    return replies;
  };
  const requestLists = fc.array(request, { minLength: 60, maxLength: 60 });
  const agree = fc.property(requestLists, async (requests) => {
    const commands = requests.map((parts) => parts.flat());
    await client.command("SELECT", "0");
    const decoded = await repliesTo(commands.map(encode));
    expect(await repliesTo(commands.map(inline))).toEqual(decoded);
    // Outside database 0, an `OperationDecoder` applies but a `FastDecoder` doesn't.
    await client.command("SELECT", "1");
    expect(await repliesTo(commands.map(encode))).toEqual(decoded);
  });
  await fc.assert(agree, { numRuns: 80 });
});
