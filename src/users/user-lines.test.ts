import { expect, test } from "vitest";
import { hashOf, matchesHash } from "./password.ts";
import { userLine, usersOf } from "./user-lines.ts";

const hash = await hashOf(Buffer.from("secret"));

test("a user line round-trips its name, rights and password", async () => {
  const rights = { role: "write", keys: ["app:*", "b?"], channels: ["news:*"] } as const;
  const text = `# ours\n\n${userLine("ann", rights, hash)}\r\n${userLine("bob", { ...rights, keys: [] }, hash)}\n`;
  const [ann, bob] = usersOf(text);
  expect([ann!.name, ann!.rights, bob!.rights.keys]).toEqual(["ann", rights, []]);
  expect(await ann!.isPassword(Buffer.from("secret"))).toBe(true);
  expect(await ann!.isPassword(Buffer.from("secrets"))).toBe(false);
  expect(["app:1", "b1", "b12", "other"].map((key) => ann!.mayUse(Buffer.from(key)))).toEqual([
    ...[true, true, false, false],
  ]);
  expect(bob!.mayUse(Buffer.from("app:1"))).toBe(false);
});

test.each([
  ["a name with a colon", `a:b read ${hash} ~*`],
  ["an unknown role", `ann root ${hash} ~*`],
  ["a plaintext password", "ann read hunter2 ~*"],
  ["a hash with too high a cost", `ann read ${hash.replace("ln=14", "ln=30")} ~*`],
  ["a hash with too low a cost", `ann read ${hash.replace("ln=14", "ln=1")} ~*`],
  ["a pattern without its prefix", `ann read ${hash} app:*`],
  ["a duplicate user name", `ann read ${hash}\nann read ${hash}`],
])("%s is rejected with the line number, without quoting the line", (_, text) => {
  let message = "";
  try {
    usersOf(text);
  } catch (error) {
    message = (error as Error).message;
  }
  expect(message).toMatch(/^line [12] has /);
  expect(message).not.toContain("hunter2");
  expect(message).not.toContain("$");
});

test("hashing a password again gives a different hash that still verifies", async () => {
  const other = await hashOf(Buffer.from("secret"));
  expect(other).not.toBe(hash);
  expect(await matchesHash(Buffer.from("secret"), other)).toBe(true);
});
