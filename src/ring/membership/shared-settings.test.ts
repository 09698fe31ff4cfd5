import { expect, test } from "vitest";
import { defaultNodeConfig } from "../../config/config.ts";
import { silentLog } from "../../telemetry/log.ts";
import { differencesOf, SettingsComparison, sharedSettings } from "./shared-settings.ts";

const usual = sharedSettings(defaultNodeConfig);

test("different zone names and node-local settings are no mismatch", () => {
  const a = sharedSettings({ ...defaultNodeConfig, zone: "a", maxMemoryBytes: 1e9 });
  const b = sharedSettings({ ...defaultNodeConfig, zone: "b", leaseMs: 9_000 });
  expect(
    differencesOf([
      { id: "a", settings: a },
      { id: "b", settings: b },
    ]),
  ).toEqual([]);
});

test("a mismatch lists the members with each value, and truncates long lists", () => {
  const others = Array.from({ length: 8 }, (_, i) => ({ id: `n${i}`, settings: usual }));
  const odd = sharedSettings({ ...defaultNodeConfig, backups: 2, eviction: "none", zone: "a" });
  expect(differencesOf([...others, { id: "x", settings: odd }])).toEqual([
    { setting: "backups", values: "1 on n0 and n1 and n2 and n3 and n4 and 3 more, 2 on x" },
    { setting: "eviction", values: "none on x, s3-fifo on n0 and n1 and n2 and n3 and n4 and 3 more" },
    { setting: "zone", values: "named on x, none on n0 and n1 and n2 and n3 and n4 and 3 more" },
  ]);
});

test("settings that another release omits or adds are no mismatch", () => {
  const { eviction: _, ...older } = usual;
  const newer = { ...usual, colour: "red" };
  const members = [{ id: "a", settings: usual }, { id: "b", settings: older }, { id: "c" }];
  expect(differencesOf([...members, { id: "d", settings: newer }])).toEqual([]);
});

test("--no-evict is a mismatch with any member that lacks it, but pattern order is ignored", () => {
  const member = (id: string, noEvict: string[]) => ({
    id,
    settings: sharedSettings({ ...defaultNodeConfig, noEvict }),
  });
  const same = [member("a", ["s:*", "t:*"]), member("b", ["t:*", "s:*"])];
  expect(differencesOf(same)).toEqual([]);
  expect(differencesOf([...same, member("c", []), { id: "d" }])).toEqual([
    { setting: "no-evict", values: '["s:*","t:*"] on a and b, none on c and d' },
  ]);
});

test("a mismatch is logged once, and again when it is resolved", () => {
  const logged: object[] = [];
  const write = (fields: object): void => void logged.push(fields);
  const comparison = new SettingsComparison({ ...silentLog, warn: write, info: write });
  const odd = { id: "b", settings: { ...usual, backups: 2 } };
  const members = [{ id: "a", settings: usual }, odd];
  comparison.compare(members);
  comparison.compare(members);
  const values = "1 on a, 2 on b";
  expect(comparison.differences).toEqual([{ setting: "backups", values }]);
  comparison.compare([odd]);
  comparison.compare([odd]);
  expect(comparison.differences).toEqual([]);
  expect(logged).toEqual([
    { event: "settings-differ", setting: "backups", values },
    { event: "settings-agree", setting: "backups" },
  ]);
});
