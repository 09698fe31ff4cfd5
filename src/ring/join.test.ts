import { expect, onTestFinished, test, vi } from "vitest";
import { type NodeConfig, replicasMax } from "../config/config.ts";
import { openMembership } from "./join.ts";
import { Embedded, memberOptionNames, memberOptionsOf } from "./member-options.ts";

const open = (given: Partial<NodeConfig>): ReturnType<typeof openMembership> =>
  openMembership({ coordination: new Embedded(), ...given });

test.each<[Partial<NodeConfig>, string]>([
  [{ backups: -1 }, `backups must be a whole number from 0 to ${replicasMax}, not -1`],
  [
    { backups: replicasMax + 1 },
    `backups must be a whole number from 0 to ${replicasMax}, not ${replicasMax + 1}`,
  ],
  [{ backups: 0.5 }, `backups must be a whole number from 0 to ${replicasMax}, not 0.5`],
  [{ zone: "a b" }, 'zone must be empty, or 1 to 64 letters, digits, "-", "_" or ".", not "a b"'],
  [{ zone: "z".repeat(65) }, expect.stringMatching(/^zone must be/)],
])("the options %j are rejected with a one-sentence message", async (given, message) => {
  await expect(open(given)).rejects.toMatchObject({ code: "OPTION_INVALID", message });
});

test.each<Partial<NodeConfig>>([
  { backups: 0 },
  { backups: replicasMax },
  { zone: "" },
  { zone: "eu-1.a_b" },
])("the options %j are accepted", async (given) => {
  const membership = await open(given);
  expect(membership.config).toMatchObject(given);
  await membership.release();
});

test("a node defaults to one replica and no zone", async () => {
  const membership = await open({});
  expect(membership.config).toMatchObject({ backups: 1, zone: "" });
  await membership.release();
});

test("the variables that select a cluster fill in the options that are omitted", () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("RINGCACHE_NATS", "staging:4222").stubEnv("RINGCACHE_NATS_DOMAIN", "hub");
  const optionsOf = (given: object) => memberOptionsOf(given, memberOptionNames, "joinRing");
  expect(optionsOf({})).toMatchObject({ coordination: "nats://staging:4222", natsDomain: "hub" });
  const given = { coordination: "nats://preview:4222", natsDomain: "leaf" };
  expect(optionsOf(given)).toMatchObject(given);
});
