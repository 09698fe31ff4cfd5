import { beforeEach, expect, test, vi } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import { type Rights, User } from "./user.ts";
import { type LoginOrigin, Users } from "./users.ts";

const rights: Rights = { role: "read", keys: ["*"], channels: [] };
const from: LoginOrigin = { api: "redis", address: "10.0.0.1" };

let runtime: ManualRuntime;
let checks: string[];
let lines: object[];
let users: Users;

const userOf = (name: string, password: string, version = password): User =>
  new User(name, rights, version, async (given) => {
    checks.push(String(given));
    return String(given) === password;
  });
const signIn = (name: string, password: string, address = from.address): Promise<User> =>
  users.signIn({ name, password: Buffer.from(password) }, { ...from, address });

beforeEach(() => {
  runtime = new ManualRuntime();
  checks = [];
  lines = [];
  const add = (fields: object): void => void lines.push(fields);
  const log: Log = { ...silentLog, info: add, warn: add };
  users = new Users([userOf("ann", "secret")], runtime, log);
});

test("a password is checked once for many connections, and not again", async () => {
  const found = await Promise.all(Array.from({ length: 50 }, () => signIn("ann", "secret")));
  expect(new Set(found.map(({ name }) => name))).toEqual(new Set(["ann"]));
  await signIn("ann", "secret");
  expect(checks).toEqual(["secret"]);
  expect(users.remembered({ name: "ann", password: Buffer.from("secret") })?.name).toBe("ann");
  expect(users.remembered({ name: "ann", password: Buffer.from("secreT") })).toBeUndefined();
});

test("after a few failures, an address gets one password check per second and excess attempts are rejected", async () => {
  const outcomes: string[] = [];
  const guesses = Array.from({ length: 30 }, (_, i) =>
    signIn("ann", `guess ${i}`).catch((error) => outcomes.push(error.code)),
  );
  await runtime.settle();
  expect(checks).toHaveLength(5);
  expect(outcomes.filter((code) => code === "TOO_MANY_FAILURES").length).toBeGreaterThan(10);
  await runtime.advance(3_000);
  expect(checks).toHaveLength(8);
  // A client at another address isn't throttled.
  await signIn("ann", "secret", "10.0.0.2");
  await runtime.advance(20_000);
  await Promise.all(guesses);
  const before = checks.length;
  await runtime.advance(120_000);
  await expect(signIn("ann", "wrong again")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(checks).toHaveLength(before + 1);
});

test("many correct logins from one address all succeed, also after the users file changes", async () => {
  const names = Array.from({ length: 30 }, (_, i) => `user${i}`);
  const all = names.map((name) => userOf(name, name));
  users.replace(all);
  expect(await Promise.all(names.map((name) => signIn(name, name)))).toHaveLength(30);
  users.replace([...all, userOf("one more", "x")]);
  await Promise.all(names.map((name) => signIn(name, name)));
  // Unchanged users aren't verified again.
  expect(checks).toHaveLength(30);
});

test("a correct login from a new address takes priority over guesses from many others", async () => {
  const guesses: Promise<unknown>[] = [];
  // More than the queue can hold.
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < 200; i++) {
      guesses.push(signIn("ann", `${round} ${i}`, `10.1.0.${i}`).catch(({ code }) => code));
    }
    if (round === 0) await Promise.all(guesses);
  }
  const before = checks.length;
  await signIn("ann", "secret", "10.0.0.2");
  expect(checks.length - before).toBeLessThan(10);
  expect(await Promise.all(guesses)).toContain("OVERLOADED");
});

test("guesses for one user don't lock out another user at the same address", async () => {
  users.replace([userOf("ann", "secret"), userOf("bob", "b")]);
  for (let i = 0; i < 5; i++) await signIn("ann", `x${i}`).catch(() => {});
  const outcomes: string[] = [];
  const guess = (i: number): void =>
    void signIn("ann", `guess ${i}`).catch(({ code }) => outcomes.push(code));
  for (let i = 0; i < 30; i++) guess(i);
  const bob = signIn("bob", "b");
  for (let i = 30; i < 60; i++) guess(i);
  await runtime.advance(3_000);
  expect((await bob).name).toBe("bob");
  expect(outcomes.filter((code) => code === "TOO_MANY_FAILURES").length).toBeGreaterThan(40);
});

test("passwords of disconnected clients aren't checked", async () => {
  const [many, few] = [50, 4];
  const gone = Array.from({ length: many }, (_, i) => {
    const credentials = { name: "ann", password: Buffer.from(`x${i}`) };
    return users.signIn(credentials, { ...from, address: `10.0.3.${i}`, isGone: () => true }).catch(() => {});
  });
  await signIn("ann", "secret");
  await Promise.all(gone);
  expect(checks.length).toBeLessThan(few);
});

test("IPv6 addresses in the same /64 are throttled together", async () => {
  for (let i = 0; i < 5; i++) await signIn("ann", `x${i}`, `2001:db8::${i + 1}`).catch(() => {});
  const next = signIn("ann", "y", "2001:db8:0:0:ffff::1").catch(() => {});
  await runtime.settle();
  expect(checks).toHaveLength(5);
  await runtime.advance(1_000);
  await next;
  await signIn("ann", "z", "2001:db8:0:1::1").catch(() => {});
  expect(checks).toHaveLength(7);
});

test("at most ten failed logins are logged per minute, without unknown user names", async () => {
  for (let i = 0; i < 15; i++) await signIn("hunter2", "x", `10.0.1.${i}`).catch(() => {});
  expect(lines).toHaveLength(10);
  expect(lines[0]).toMatchObject({ event: "auth-failed", door: "redis", address: "10.0.1.0", user: "" });
  expect(JSON.stringify(lines)).not.toContain("hunter2");
  await runtime.advance(60_000);
  await signIn("ann", "x", "10.0.2.1").catch(() => {});
  expect(lines.at(-1)).toMatchObject({ user: "ann", unlogged: 5 });
});

test("a changed user is signed out, and unchanged users stay signed in", async () => {
  users.replace([userOf("ann", "secret"), userOf("bob", "b")]);
  const [ann, bob] = [await signIn("ann", "secret"), await signIn("bob", "b")];
  const changed = vi.fn();
  users.onChange(changed);
  users.replace([userOf("ann", "other"), userOf("bob", "b"), userOf("cat", "c")]);
  expect(changed).toHaveBeenCalledOnce();
  expect([users.has(ann), users.has(bob)]).toEqual([false, true]);
  await expect(signIn("ann", "secret")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(lines).toMatchObject([
    { event: "user-changed", user: "bob", change: "added" },
    { event: "user-changed", user: "ann", change: "changed" },
    { event: "user-changed", user: "cat", change: "added" },
    { event: "auth-failed", user: "ann" },
  ]);
});
