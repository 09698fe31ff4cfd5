/** `node --env-file` with files as editors save them. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";

const program = join(import.meta.dirname, "../../dist/cli/main.js");
const dir = mkdtempSync(join(tmpdir(), "ringcache-env-file-"));
afterAll(() => rmSync(dir, { recursive: true }));

/** The pair is invalid, so the error shows that both values have arrived. */
const [lease, heartbeat] = ["RINGCACHE_LEASE=7s", "RINGCACHE_HEARTBEAT=5s"];
const refusal = (leaseMs = 7_000): string =>
  `ringcache: --lease (${leaseMs}ms) must be at least twice --heartbeat (5000ms).\n`;

function start(contents: readonly (string | Buffer)[], env: Record<string, string> = {}): string {
  const flags = contents.flatMap((content, i) => {
    writeFileSync(join(dir, `${i}.env`), content);
    return i === 0 ? [`--env-file=${i}.env`] : ["--env-file", `${i}.env`];
  });
  // If a setting were dropped, this would end the node instead.
  const args = [...flags, program, "start", "--tls-cert", "none"];
  return spawnSync(process.execPath, args, { cwd: dir, env, encoding: "utf8" }).stderr;
}

test.each([
  ["CR line endings", `${lease}\r${heartbeat}\r`],
  ["CR line endings after a comment", `# cache\r${lease}\r${heartbeat}\r`],
  ["lines of whitespace", ` \n${lease}\n\t\n${heartbeat}\n`],
  ["an indented comment", `${lease}\n  # it's a=b\n${heartbeat}\n`],
  ["indentation and export", `\t${lease}  # why\n  export ${heartbeat}\n`],
  ["an empty value", `RINGCACHE_ZONE= \n${lease}\nOTHER=\n${heartbeat}`],
  [
    "comments after values",
    `RINGCACHE_ZONE= # none\nRINGCACHE_LEASE="7s" # RINGCACHE_LEASE=8s\n${heartbeat}\n`,
  ],
  ["a section header", `[cache]\n${lease}\n${heartbeat}\n`],
  ["UTF-16", Buffer.from(`\uFEFF${lease}\r\n${heartbeat}\r\n`, "utf16le")],
])("no setting is lost to %s", (_name, content) => {
  expect(start([content])).toBe(refusal());
});

test("a later file overrides an earlier one, and the real environment both", () => {
  const files = [`${lease}\n${heartbeat}\n`, "# later\rRINGCACHE_LEASE=8s\r"];
  expect(start(files)).toBe(refusal(8_000));
  expect(start(files, { RINGCACHE_LEASE: "9s" })).toBe(refusal(9_000));
});

test.each([
  ["RINGCACHE_ZONE: a", "RINGCACHE_ZONE is ignored, because the line is not NAME=VALUE"],
  [
    "RINGCACHE_REDIS_PASSWORD=pass#word",
    "the value of RINGCACHE_REDIS_PASSWORD ends at the #; put it in quotes",
  ],
  ['OTHER="open\nRINGCACHE_ZONE="a"', "RINGCACHE_ZONE is ignored, because it is part of the value of OTHER"],
  ["RINGCACHE_REDIS_PASSWORD=word#", "the value of RINGCACHE_REDIS_PASSWORD ends at the #; put it in quotes"],
  ["OTHER=1RINGCACHE_BACKUPS=2", "RINGCACHE_BACKUPS is ignored, because it is part of the value of OTHER"],
  ['OTHER="a" RINGCACHE_ZONE="b"', "RINGCACHE_ZONE is ignored, because it is on the line of OTHER"],
  [
    'RINGCACHE_NO_EVICT="a:*","b:*"',
    "the value of RINGCACHE_NO_EVICT ends at its second quote; put all of it in one pair",
  ],
])("%j is reported", (line, warning) => {
  expect(start([`${lease}\n${heartbeat}\n${line}\n`])).toBe(
    `ringcache: warning: 0.env, line 3: ${warning}.\n${refusal()}`,
  );
});

test("UTF-16 without a byte order mark is reported", () => {
  expect(start([Buffer.from(`${lease}\n`, "utf16le")])).toContain("0.env contains NUL characters");
});

test("an empty file is reported", () => {
  expect(start([""])).toContain("warning: 0.env is empty.");
});
