import { expect, test, vi } from "vitest";
import { RingcacheError } from "../../base/errors.ts";
import { FailedInvalidations, failedInvalidationsMax } from "./failed-invalidations.ts";

test("an invalidation that keeps failing doesn't block others, and is dropped when the cache closes", async () => {
  let error = new RingcacheError("LINK_LOST", "down");
  const failed = new FailedInvalidations<string>(async (key) => {
    if (key === "stuck") throw error;
  }, vi.fn());
  for (const key of ["stuck", "other"]) failed.add(key, key);
  await expect.poll(() => [failed.get("stuck"), failed.get("other")]).toEqual(["stuck", undefined]);
  error = new RingcacheError("CLOSED", "closed");
  await expect.poll(() => failed.get("stuck")).toBeUndefined();
});

test.each([1, failedInvalidationsMax + 1])(
  "a failure during the retry of %i invalidations is retried too",
  async (count) => {
    const retry = vi.fn(async () => {}).mockImplementationOnce(async () => failed.add("0", true));
    const failed: FailedInvalidations<true> = new FailedInvalidations(retry, retry);
    for (let i = 0; i < count; i++) failed.add(String(i), true);
    await expect.poll(() => [failed.get("0"), failed.hasOverflowed]).toEqual([undefined, false]);
    expect(retry).toHaveBeenCalledTimes(2);
  },
);
