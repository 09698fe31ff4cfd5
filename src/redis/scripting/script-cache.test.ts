import { expect, test } from "vitest";
import { Engine } from "../lua/engine.ts";
import { luaModule } from "../lua/module.ts";
import { ScriptCache, shaOf } from "./script-cache.ts";

test("generated scripts evict each other, but neither loaded scripts nor those in use", () => {
  const cache = new ScriptCache(new Engine({ module: luaModule }), {});
  const add = (n: number, origin: "eval" | "load"): string => {
    const text = Buffer.from(`return ${n}`.padEnd(200_000));
    cache.add(shaOf(text), text, origin);
    return shaOf(text);
  };
  const shas = [add(0, "load"), add(1, "eval"), add(2, "eval")];
  for (let n = 3; n < 50; n++) {
    cache.get(shas[1]!);
    add(n, "eval");
  }
  expect(shas.map((sha) => cache.get(sha) !== undefined)).toEqual([true, true, false]);
});
