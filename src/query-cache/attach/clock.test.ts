import { expect, test } from "vitest";
import { Tags } from "../tags.ts";
import { Clock } from "./clock.ts";

const tags = new Tags("shop", "ringcache");
const hash = (id: number) => id.toString(16).padStart(16, "0");

test("a clock that has dropped a value's stamp still outdates its result, but not those of other tables or in use", async () => {
  const clock = new Clock();
  const change = (ids: number[]) =>
    clock.invalidate({ invalidated: tags.ofChange("products", ids.map(hash)), isCatalogChanged: false });
  const [changed, hot] = [1, 2].map((id) => tags.ofRead("products", [hash(id)]));
  await change([1]);
  expect([changed, hot].map((each) => clock.isUnchanged(each!, 0))).toEqual([false, true]);
  for (let batch = 1; batch <= 100; batch++) {
    const checkedAt = clock.now;
    await change(Array.from({ length: 1_000 }, (_, i) => batch * 1_000 + i));
    expect(clock.isUnchanged(hot!, checkedAt)).toBe(true);
  }
  const other = tags.ofRead("categories", [hash(1)]);
  expect([changed, hot, other].map((each) => clock.isUnchanged(each!, 0))).toEqual([false, false, true]);
  const before = clock.now;
  clock.reset();
  expect([clock.isUnchanged(other, before), clock.isUnchanged(other, clock.now)]).toEqual([false, true]);
});
