import { expect, test } from "vitest";
import type { Environment } from "../../config/variables/variable.ts";
import { withFiles } from "./environment.ts";
import { commands, options } from "./options.ts";
import { type CommandLine, parse } from "./parse.ts";
import { checkFlags } from "./unused-flags.ts";

const lineOf = (text: string, env: Environment = {}): CommandLine =>
  parse(text.split(" "), withFiles(env)) as CommandLine;

const certificate = "--tls-cert=c --tls-key=k";
const tls = [certificate, "--tls-ca=ca"];
const nats = ["creds=f", "nkey=f", "ca=f", "cert=f", "key=f", "domain=d", "inbox-prefix=p", "tls-first"].map(
  (flag) => `--nats-${flag}`,
);
const peer = ["--node=n", "--peer-tls=off", "--secret-file=f"];
const redis = [
  "--redis-password=p",
  "--redis-cluster=always",
  "--notify=KEA",
  "--disable-lua",
  "--script-timeout=1s",
];
const disk = ["--fsync=always", "--attic-max=1gb", "--attic-full=discard"];
const diskFaults = ["--disk-error=go-on", "--disk-timeout=5s"];
const member = [
  ...["--partitions=8", "--peer-port=7000", "--zone=a", "--machine=m"],
  ...["--recovery-wait=1s", "--ready-timeout=1s", "--backups=2", "--eviction=lru"],
];
const patterns = ["--keys=a*", "--channels=a*"];

/** With their operands. */
const clusterCommands = options.url.commands
  .filter((name) => name !== "drain")
  .map((name) => [name, ...commands[name].operands].join(" "));
const strictCommands = clusterCommands.filter((name) => !name.startsWith("recover"));
const storeModes = ["recover --cluster=c", "recover --cancel"];
const servers = ["start", "dev", "dashboard"];
const migrations = ["import redis://h", "export redis://h"];

type Outcome = "accepts" | "warns of" | "refuses";
const cases: [commands: string[], mode: string, outcome: Outcome, flags: string[]][] = [
  [strictCommands, "", "refuses", ["--platform=p", ...nats, ...peer]],
  [[...clusterCommands, "drain"], "", "warns of", tls],
  [[...clusterCommands, "drain"], "--url=https://h", "accepts", [...tls, "--user=a:b"]],
  [strictCommands, "--coordination=./s", "refuses", ["--url=http://h", "--user=a:b", "--nats=h"]],
  [strictCommands, "--nats=h", "refuses", ["--url=http://h", "--user=a:b"]],
  [clusterCommands, "--nats=h", "accepts", ["--platform=p", ...nats, ...peer]],
  [clusterCommands, "--nats=h", "warns of", tls],
  [clusterCommands, "--nats=h --peer-tls=certificate", "accepts", [tls.join(" ")]],
  [[...clusterCommands, ...storeModes, "start", "dashboard"], "--coordination=./s", "warns of", nats],
  [["start", "status"], "--coordination=postgres://h/d", "warns of", nats],
  [["start", "status", ...storeModes], "--coordination=nats://h", "accepts", nats],
  [["recover", ...storeModes], "", "refuses", peer],
  [["recover"], "--coordination=./s", "refuses", ["--nats=h"]],
  // Released versions accept these.
  [storeModes, "", "warns of", ["--url=http://h"]],
  [["recover"], "", "warns of", ["--platform=p", ...nats]],
  [["recover"], "--url=http://h", "warns of", ["--coordination=./s", "--nats=h"]],
  [["recover --coordination=./s", "recover --nats=h"], "", "warns of", ["--user=a:b"]],
  [storeModes, "", "warns of", [...tls, "--user=a:b"]],
  [["recover", "recover --accept-loss", "recover --cancel"], "", "warns of", ["--force"]],
  [["recover"], "--cluster=c", "accepts", ["--force", "--platform=p"]],
  [migrations, "", "accepts", ["--node-redis=:1", "--redis-password=p", "--remote-password=p"]],
  [migrations, "--nats=h", "refuses", ["--node-redis=:1", "--redis-password=p"]],
  [migrations, "--user=a:b", "warns of", ["--redis-password=p"]],
  [["import", "export"], "redis://:p@h", "warns of", ["--remote-password=p"]],
  [servers, "", "warns of", ["--tls-ca=ca"]],
  [servers, "", "accepts", ["--insecure", "--host=a.example", tls.join(" ")]],
  [servers, "--users=f", "warns of", ["--insecure", "--host=a.example"]],
  [servers, certificate, "warns of", ["--host=a.example"]],
  [["start", "dev --redis=off"], "", "warns of", [...redis, ...disk]],
  [["start --redis=:1", "dev"], "--data=d", "accepts", [...redis, ...disk]],
  [["start"], "", "warns of", diskFaults],
  [["start"], "--data=d", "accepts", [...diskFaults, ...member]],
  [["start"], "--role=client", "warns of", member],
  [["user add a"], "", "accepts", patterns],
  [["user list"], "", "warns of", patterns],
  [["user remove a"], "", "warns of", patterns],
  [["get k"], "--json", "warns of", ["--raw"]],
  [["status", "cert", "inspect f", "user list"], "--json", "warns of", ["--output=table"]],
];

test.each(cases)("%j with %j %s %j", (names, mode, outcome, flags) => {
  for (const name of names) {
    for (const flag of flags) {
      const text = [name, mode, flag].filter(Boolean).join(" ");
      const check = (): string[] => checkFlags(lineOf(text));
      const typed = flag.split(" ").map((word) => word.split("=")[0]!);
      if (outcome === "refuses") {
        expect(check, text).toThrow(
          expect.objectContaining({ exitCode: 2, message: expect.stringContaining(typed[0]!) }),
        );
      } else {
        const warned = check().map((warning) => warning.split(" has no effect ")[0]);
        expect(warned, text).toEqual(outcome === "accepts" ? [] : typed);
      }
    }
  }
});

test("drain refuses a store, and names the alternatives", () => {
  expect(() => lineOf("drain --coordination=./s")).toThrow(/--url\. An application/);
});

test("variables cause no warning, and those of the other way to connect are not read", () => {
  const ofServer = {
    RINGCACHE_NATS_FILE: "/missing",
    RINGCACHE_PEER_TLS: "certificate",
    RINGCACHE_NODE: "?",
  };
  expect(lineOf("status", ofServer).access).toBe("http");
  expect(lineOf("status --nats=h", { RINGCACHE_USER_FILE: "/missing" }).access).toBe("client-node");
  expect(checkFlags(lineOf("start", { RINGCACHE_FSYNC: "always" }))).toEqual([]);
});

test("--json=false overrides RINGCACHE_OUTPUT", () => {
  expect(lineOf("status --json=false", { RINGCACHE_OUTPUT: "json" }).values.json).toBe(false);
});
