import { beforeEach, expect, test, vi } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { silentLog } from "../telemetry/log.ts";
import { type SignIn, SignOuts } from "./sign-outs.ts";

let runtime: ManualRuntime;
let store: MemoryStore;

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
});

async function node(): Promise<SignOuts> {
  const signOuts = new SignOuts(runtime, silentLog);
  await signOuts.follow(await new MemoryCoordination(store).openBucket("p-ring"));
  return signOuts;
}

const signInOf = (user: string, i: number): SignIn => ({
  user,
  id: String(i).padStart(16, "x"),
  endSeconds: 1_800_000_000 + i,
});

test("a revocation reaches all nodes, including ones that start later, and affects no other token", async () => {
  const [one, two] = [await node(), await node()];
  const changed = vi.fn();
  two.onChange(changed);
  await one.add(signInOf("ann", 1));
  await runtime.settle();
  expect(changed).toHaveBeenCalledOnce();
  for (const each of [one, two, await node()]) {
    expect([1, 2].map((i) => each.has(signInOf("ann", i)))).toEqual([true, false]);
    expect(each.has(signInOf("bob", 1))).toBe(false);
  }
});

test("concurrent revocations on several nodes are all stored", async () => {
  const nodes = [await node(), await node(), await node()];
  const all = Array.from({ length: 30 }, (_, i) => signInOf("ann", i));
  const added = Promise.all(all.map((one, i) => nodes[i % 3]!.add(one)));
  await runtime.advance(5_000);
  await added;
  const later = await node();
  expect(all.filter((one) => !later.has(one))).toEqual([]);
});

test("a revocation record stays small by treating all older tokens as revoked", async () => {
  const [one, two] = [await node(), await node()];
  for (let i = 1_000; i < 1_200; i++) await one.add(signInOf("ann", i));
  await runtime.settle();
  const entries = await (await new MemoryCoordination(store).openBucket("p-ring")).get("signed-out.49");
  expect(entries?.value.length ?? 0).toBeLessThan(2_000);
  for (const each of [one, two]) {
    for (let i = 1_000; i < 1_200; i++) expect(each.has(signInOf("ann", i))).toBe(true);
    expect(each.has(signInOf("ann", 999))).toBe(true);
    expect(each.has(signInOf("ann", 1_200))).toBe(false);
  }
});

test("revocations are republished after the coordination store loses its data", async () => {
  const one = await node();
  await one.add(signInOf("ann", 1));
  store.destroyBucket("p-ring");
  await runtime.advance(5_000);
  expect((await node()).has(signInOf("ann", 1))).toBe(true);
});
