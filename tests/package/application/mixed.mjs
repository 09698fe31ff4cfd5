// Both imports and requires the package, and prints how many copies that loads.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import * as imported from "ringcache";

const required = createRequire(import.meta.url)("ringcache");
assert.deepEqual(Object.keys(required).sort(), Object.keys(imported));

for (const [one, other] of [
  [imported, required],
  [required, imported],
]) {
  const coordination = new one.Embedded();
  assert.ok(coordination instanceof other.Embedded);
  const first = await one.createCache({ coordination, node: "first", partitions: 8 });
  const second = await other.createCache({ coordination, node: "second", partitions: 8 });
  await first.set("key", "value");
  await first.close();
  assert.equal(await second.get("key"), "value");

  const error = await second.get("").catch((thrown) => thrown);
  class Subclass extends one.RingcacheError {}
  assert.ok(error instanceof one.RingcacheError);
  assert.ok(!(error instanceof Subclass));
  assert.ok(new Subclass("KEY_MISSING", "") instanceof Subclass);
  for (const value of [new Error(), coordination, null, "text"])
    assert.ok(!(value instanceof one.RingcacheError));
  await second.close();
}
console.log(new Set([imported.createCache, required.createCache]).size);
