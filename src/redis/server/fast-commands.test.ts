import fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/memory-cluster.ts";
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

test("every decoder replies as its planner does, for local and routed keys", async () => {
  const cluster = await MemoryCluster.start();
  onTestFinished(() => cluster.close());
  // Both clients must see the same remaining TTLs.
  const clock = vi.spyOn(systemRuntime, "wallMs").mockReturnValue(systemRuntime.wallMs());
  onTestFinished(() => clock.mockRestore());
  const [decoded, planned] = [cluster.client(), cluster.client()];
  // A `FastDecoder` applies only to database 0. An `OperationDecoder` is used in every database.
  await planned.select(1);
  const agree = fc.asyncProperty(fc.array(request, { minLength: 60, maxLength: 60 }), async (requests) => {
    const [actual, expected] = await Promise.all(
      [decoded, planned].map(async (client) => {
        await client.flushdb();
        return Promise.all(
          requests.map(([name, key, args]) => client.call(name, key, ...args).catch(String)),
        );
      }),
    );
    expect(actual).toEqual(expected);
  });
  await fc.assert(agree, { numRuns: 80 });
});
