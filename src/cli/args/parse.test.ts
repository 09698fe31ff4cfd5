import { inspect } from "node:util";
import { describe, expect, test } from "vitest";
import { machineMemoryBytes } from "../../base/machine.ts";
import { defaultNodeConfig, replicasMax } from "../../config/config.ts";
import { nearest } from "../../config/options.ts";
import { nodeConfig } from "../node/node-config.ts";
import { CommandError } from "./command-error.ts";
import { type OptionName, optionNames, options } from "./options.ts";
import { type CommandLine, parse } from "./parse.ts";

type Environment = Parameters<typeof parse>[1];

function run(args: string, env: Environment = {}): CommandLine {
  const request = parse(args.split(" ").filter(Boolean), env);
  if (request.kind !== "run") throw new Error(`expected a run, got ${request.kind}`);
  return request;
}

function refusal(args: string | string[], env: Environment = {}): { message: string; exitCode: number } {
  try {
    parse(typeof args === "string" ? args.split(" ") : args, env);
  } catch (error) {
    if (error instanceof CommandError) return { message: error.message, exitCode: error.exitCode };
    throw error;
  }
  throw new Error(`"${args}" was accepted`);
}

describe("syntax", () => {
  test.each(["-node x", "--node x", "--node=x", "-node=x"])("%s sets the option", (args) => {
    expect(run(args)).toMatchObject({ command: "start", values: { node: "x" } });
  });

  test("the command may precede or follow the options, and defaults to start", () => {
    expect(run("start --node x").command).toBe("start");
    expect(run("--nodes 2 dev")).toMatchObject({ command: "dev", values: { nodes: 2 } });
    expect(run("").command).toBe("start");
  });

  test("the last value of a repeated flag wins", () => {
    expect(run("dev --nodes 3 --nodes 5").values.nodes).toBe(5);
  });

  test("--no-evict collects repeated flags and comma-separated patterns", () => {
    const patterns = (args: string, env?: Environment) => run(args, env).values["no-evict"];
    expect(patterns("")).toEqual([]);
    expect(patterns("--no-evict a:* --no-evict=b:*,c:* --no-evict a:*")).toEqual(["a:*", "b:*", "c:*"]);
    expect(patterns("dev", { RINGCACHE_NO_EVICT: "a:*, b:*\r\nc:*" })).toEqual(["a:*", "b:*", "c:*"]);
    expect(patterns("--no-evict a:*", { RINGCACHE_NO_EVICT: "b:*" })).toEqual(["a:*"]);
    expect(patterns("--no-evict a[,;]*,b\\,c")).toEqual(["a[,;]*", "b\\,c"]);
  });

  test("--no-evict is refused on a client, where it would have no effect", () => {
    expect(refusal("--role client --no-evict a:*").message).toContain("set --no-evict on the members");
  });

  test("a value may hold an equals sign", () => {
    expect(run("get --url=http://h:1/?a=b k").values.url).toBe("http://h:1/?a=b");
  });

  test("negative numbers and everything after -- are operands", () => {
    expect(run("set n -5").operands).toEqual(["n", "-5"]);
    expect(run("get -- --help").operands).toEqual(["--help"]);
    expect(run("set --ttl 1.5 -- -k --v")).toMatchObject({ operands: ["-k", "--v"], values: { ttl: 1.5 } });
  });

  test("an empty string is a valid operand", () => {
    expect(parse(["set", "k", ""], {})).toMatchObject({ operands: ["k", ""] });
  });
});

describe("environment", () => {
  test("a flag overrides its variable, which overrides the default", () => {
    const env = { RINGCACHE_NODE: "from-env", RINGCACHE_PARTITIONS: "7" };
    expect(run("--node from-flag", env).values).toMatchObject({
      node: "from-flag",
      partitions: 7,
      platform: "cache-platform",
    });
  });

  test("an empty variable counts as unset", () => {
    expect(run("", { RINGCACHE_NODE: "" }).values.node).toBe("node-1");
  });

  test("the error for an invalid variable names the variable", () => {
    expect(refusal([], { RINGCACHE_PARTITIONS: "many" })).toEqual({
      message: 'RINGCACHE_PARTITIONS must be a whole number from 1 to 16384, not "many".',
      exitCode: 2,
    });
  });

  test("an invalid variable is ignored by commands that don't use it", () => {
    expect(run("get k", { RINGCACHE_PARTITIONS: "many" }).command).toBe("get");
  });

  test("every variable is named after its option", () => {
    for (const name of optionNames) {
      const { env } = options[name] as { env?: string };
      if (env !== undefined) expect(env).toBe(`RINGCACHE_${name.toUpperCase().replaceAll("-", "_")}`);
    }
  });
});

describe("values", () => {
  test("options that are not given have their defaults", () => {
    expect(run("").values).toMatchObject({
      node: "node-1",
      nats: "nats://localhost:4222",
      http: { host: "", port: 8080 },
      partitions: 64,
      platform: "cache-platform",
    });
    expect(run("dev").values).toMatchObject({ nodes: 3, http: { host: "", port: 8081 } });
  });

  test.each([
    [":8080", { host: "", port: 8080 }],
    ["8080", { host: "", port: 8080 }],
    ["host:8080", { host: "host", port: 8080 }],
    ["127.0.0.1:0", { host: "127.0.0.1", port: 0 }],
    ["[::1]:8080", { host: "::1", port: 8080 }],
  ])("--http %s is parsed", (text, address) => {
    expect(run(`-http ${text}`).values.http).toEqual(address);
  });

  test.each([
    "",
    ":",
    "host",
    "host:",
    ":65536",
    ":-1",
    "a b:80",
    "::1:80",
    "[zz]:80",
    "http://h:80",
    ":8080x",
  ])("--http '%s' is refused", (text) => {
    expect(refusal([`--http=${text}`]).exitCode).toBe(2);
  });

  test.each([
    ["500ms", 500],
    ["3s", 3_000],
    ["1.5s", 1_500],
    ["1m", 60_000],
  ])("--request-deadline %s is parsed", (text, ms) => {
    expect(run(`--request-deadline ${text}`).values["request-deadline"]).toBe(ms);
  });

  test.each(["500", "3 x", "s", "-1s", "1h", "0ms", "11m", "1e3ms", "NaNs", ""])(
    "--request-deadline '%s' is refused",
    (text) => {
      expect(refusal([`--request-deadline=${text}`]).message).toMatch(
        /^--request-deadline must be a duration/,
      );
    },
  );

  test.each(["0", "16385", "1.5", "x", "", "1e2", " 1"])("--partitions '%s' is refused", (text) => {
    expect(refusal([`--partitions=${text}`]).exitCode).toBe(2);
  });

  test("numeric bounds are inclusive", () => {
    expect(run("--partitions 1").values.partitions).toBe(1);
    expect(run("--partitions 16384").values.partitions).toBe(16_384);
    expect(run("dev --nodes 16").values.nodes).toBe(16);
    expect(run("--backups 0").values.backups).toBe(0);
    expect(run(`dev --backups ${replicasMax}`).values.backups).toBe(replicasMax);
    expect(refusal(`--backups ${replicasMax + 1}`).exitCode).toBe(2);
    expect(refusal("dev --nodes 17").exitCode).toBe(2);
    expect(refusal("dev --nodes 0").exitCode).toBe(2);
  });

  test.each(["", "a b", "a/b", "a*", "a>", "é", "x".repeat(65)])(
    "the name '%s' is refused with exit code 1",
    (text) => {
      expect(refusal([`--node=${text}`]).exitCode).toBe(1);
      expect(refusal([`--platform=${text}`]).exitCode).toBe(1);
    },
  );

  test("a node name may contain a dot, but a cluster name may not", () => {
    expect(run("--node a.b").values.node).toBe("a.b");
    expect(refusal("--platform a.b").exitCode).toBe(1);
  });

  test.each(["nats://h:4222", "tls://h", "h:4222", "nats://u:p@h:1,nats://[::1]:2"])(
    "--nats %s is accepted",
    (text) => {
      expect(run(`--nats ${text}`).values.nats).toBe(text);
    },
  );

  test.each(["", "http://h:1", "nats://", "nats://h:x", "a,,b"])("--nats '%s' is refused", (text) => {
    expect(refusal([`--nats=${text}`]).exitCode).toBe(2);
  });

  test.each([
    ["http://h:1/", "http://h:1"],
    ["h:1", "http://h:1"],
    [":1", "http://localhost:1"],
  ])("--url %s is normalized", (text, url) => {
    expect(run(`get k -url ${text}`).values.url).toBe(url);
  });

  test("--ttl accepts only finite, non-negative durations", () => {
    expect(run("set k v --ttl 60").values.ttl).toBe(60);
    for (const text of ["-1", "x", "Infinity", "1x", "9".repeat(400)]) {
      expect(refusal(["set", "k", "v", `--ttl=${text}`]).exitCode).toBe(2);
    }
  });

  test("--lease must be at least twice --heartbeat", () => {
    expect(run("--heartbeat 1s --lease 2s").values.lease).toBe(2_000);
    expect(refusal("--heartbeat 1s --lease 1999ms").message).toBe(
      "--lease (1999ms) must be at least twice --heartbeat (1000ms).",
    );
  });
});

describe("one-sentence usage errors", () => {
  test.each([
    ["--nod x", "Unknown option --nod; did you mean --node?"],
    ["-hlep", "Unknown option --hlep; did you mean --help?"],
    ["--colour red", "Unknown option --colour; `ringcache --help` lists the options."],
    ["--constructor x", "Unknown option --constructor; `ringcache --help` lists the options."],
    ["strat", 'Unknown command "strat"; did you mean "start"?'],
    ["-node a extra", 'Unknown command "extra"; `ringcache --help` lists the commands.'],
    ["start extra", '`ringcache start` takes no arguments; "extra" is unexpected.'],
    ["get", "`ringcache get KEY`: the KEY is missing."],
    ["set k", "`ringcache set KEY VALUE`: the VALUE is missing."],
    ["set k v w", '`ringcache set` takes only KEY and VALUE; "w" is unexpected.'],
    ["--node", "--node needs a value: 1 to 64 letters, digits, `-`, `_` or `.`."],
    ["--node --http :1", "--node needs a value: 1 to 64 letters, digits, `-`, `_` or `.`."],
    ["--nodes 3", "--nodes is not an option of `ringcache start`; it applies to `dev`."],
    ["status --json=maybe", '--json must be true or false, not "maybe".'],
    ["--tls-cert a.pem", "--tls-cert and --tls-key must be set together."],
    [
      "--tls-client-auth require",
      "--tls-client-auth require needs --tls-cert, --tls-key and --tls-ca (the CA for client certificates).",
    ],
  ])("%s", (args, message) => {
    expect(refusal(args)).toEqual({ message, exitCode: 2 });
  });

  test("long input is truncated in the error message", () => {
    expect(refusal([`--partitions=${"9".repeat(5_000)}`]).message.length).toBeLessThan(200);
    expect(nearest("x".repeat(1_000_000), ["start"])).toBeUndefined();
  });
});

describe("help and version", () => {
  test.each([
    ["--help", undefined],
    ["-h", undefined],
    ["help", undefined],
    ["get --help", "get"],
    ["help get", "get"],
    ["get --url --help", "get"],
    ["set k v extra -help", "set"],
  ])("%s requests help", (args, command) => {
    expect(parse(args.split(" "), {})).toEqual({ kind: "help", command });
  });

  test.each(["--version", "-version", "-v", "get --version"])("%s requests the version", (args) => {
    expect(parse(args.split(" "), {})).toEqual({ kind: "version" });
  });
});

describe("the configuration of a node", () => {
  const http = { host: "", port: 8080 };
  const hosts = { advertiseHost: "10.0.0.7", peerHost: "0.0.0.0" };
  const config = (args: string) => nodeConfig(run(args).values, http, undefined, hosts);

  test("defaults to defaultNodeConfig, except for the addresses and the memory limit in bytes", () => {
    expect(config("")).toEqual({
      ...defaultNodeConfig,
      maxMemoryBytes: Math.floor(machineMemoryBytes() / 2),
      noEvict: [],
      ...hosts,
      advertiseHttp: "10.0.0.7:8080",
    });
  });

  test.each([
    ["512mb", 512 * 1024 ** 2],
    ["1.5GB", 1.5 * 1024 ** 3],
    ["4096kb", 4 * 1024 ** 2],
    ["25%", Math.floor(machineMemoryBytes() / 4)],
  ])("--max-memory %s is %i bytes", (text, bytes) => {
    expect(config(`--max-memory ${text}`).maxMemoryBytes).toBe(bytes);
  });

  test.each(["512", "1mb", "0%", "91%", "-5mb", "1xb", ""])("--max-memory %s is refused", (text) => {
    expect(refusal([`--max-memory=${text}`]).exitCode).toBe(2);
  });

  test("takes the values of --backups, --zone and --machine", () => {
    expect(config("--backups 2 --zone rack-7")).toMatchObject({ backups: 2, zone: "rack-7" });
    expect(config("--machine worker-1.internal")).toMatchObject({ machine: "worker-1.internal" });
  });

  test("an explicit HTTP host is advertised unchanged", () => {
    const { advertiseHttp } = nodeConfig(run("").values, { host: "::1", port: 1 }, undefined, hosts);
    expect(advertiseHttp).toBe("[::1]:1");
  });

  test("the Redis Cluster address is advertised like the HTTP address, and is empty if that server is off", () => {
    const redisAt = (host: string) =>
      nodeConfig(run("").values, http, { host, port: 16_379 }, hosts).advertiseRedisCluster;
    expect([redisAt(""), redisAt("10.0.0.9")]).toEqual(["10.0.0.7:16379", "10.0.0.9:16379"]);
    expect(config("").advertiseRedisCluster).toBe("");
  });

  test("--redis-cluster takes an address or off, and is unset by default", () => {
    const given = (args: string) => run(args).values["redis-cluster"];
    expect(given("")).toBe("");
    expect(given("--redis-cluster off")).toBe("off");
    expect(given("dev --redis-cluster :7000")).toEqual({ host: "", port: 7000 });
    expect(refusal(["--redis-cluster", "sometimes"]).exitCode).toBe(2);
  });

  test("by default, the Redis server is off in start and on in dev", () => {
    expect(run("").values.redis).toBeUndefined();
    expect(run("--redis :6379").values.redis).toEqual({ host: "", port: 6379 });
    expect(run("dev").values.redis).toEqual({ host: "", port: 6381 });
    expect(run("dev --redis off").values.redis).toBeUndefined();
    expect(refusal(["--redis", "on"]).exitCode).toBe(2);
  });
});

describe("--coordination", () => {
  const storeOf = (args: string[], env: Record<string, string>): string => {
    const request = parse(["start", ...args], env);
    return request.kind === "run" ? request.values.coordination || request.values.nats : "";
  };

  test("either flag overrides the other's variable", () => {
    expect(storeOf([], {})).toBe("nats://localhost:4222");
    expect(storeOf([], { RINGCACHE_COORDINATION: "./a" })).toBe("./a");
    expect(storeOf(["--coordination", "./a"], { RINGCACHE_NATS: "nats://b" })).toBe("./a");
    expect(storeOf(["--nats", "nats://b"], { RINGCACHE_COORDINATION: "./a" })).toBe("nats://b");
  });

  test("two variables that name different stores are refused", () => {
    expect(() => storeOf([], { RINGCACHE_COORDINATION: "./a", RINGCACHE_NATS: "nats://b" })).toThrow(
      "both set",
    );
    expect(storeOf([], { RINGCACHE_COORDINATION: "nats://b", RINGCACHE_NATS: "nats://b" })).toBe("nats://b");
  });
});

describe("secrets", () => {
  const secret = "hunter2";
  const secretOptions = optionNames.filter((name) => (options[name].kind as { isSecret?: boolean }).isSecret);
  const commandOf = (name: OptionName): string => options[name].commands[0]!;
  /** Values with a password that are rejected, or of which a part ends up elsewhere. */
  const values = [
    `nats://user:${secret}`,
    `nats://user:${secret}@`,
    `nats://user:${secret}@host:99999`,
    `nats://user:${secret},x@host`,
    `nats://good:4222,nats://user:${secret}@bad host`,
    `ws://${secret}@host`,
    `user:${secret}@host:port`,
    `http://user:${secret}@host:port`,
    secret.repeat(100),
  ];

  /** The full text of the parse error, including its causes. */
  function errorText(args: readonly string[], env: Environment = {}): string {
    try {
      parse(args, env);
      return "";
    } catch (error) {
      return inspect(error, { depth: 10, showHidden: true });
    }
  }

  test("every option that may contain a password is marked as secret", () => {
    expect(secretOptions).toEqual([
      "coordination",
      "nats",
      "redis-password",
      "url",
      "user",
      "remote-password",
    ]);
  });

  test.each(optionNames)("--%s never shows a password, however it is written", (name) => {
    const { env } = options[name] as { env?: string };
    for (const value of values) {
      const texts = [
        errorText([commandOf(name), `--${name}`, value]),
        errorText([commandOf(name), `--${name}=${value}`]),
        errorText([commandOf(name), `--${name}${value}`]),
        env === undefined ? "" : errorText([commandOf(name)], { [env]: value }),
      ];
      // An option for a name or a number may show what it was given, unless that looks like a URL's credentials.
      const mayShow = !secretOptions.includes(name) && !value.includes("@");
      if (!mayShow) for (const text of texts) expect(text).not.toContain(secret);
    }
  });

  test.each(secretOptions)("errors don't show a stray word after the value of --%s", (name) => {
    expect(errorText(["start", `--${name}`, "my", secret])).not.toContain(secret);
    expect(errorText([`--${name}`, "my", secret])).not.toContain(secret);
  });

  test("the process title is replaced only if the flags contain secrets, which it redacts", () => {
    expect(run("--node a --zone b").title).toBeUndefined();
    const { title } = run(`--node a --nats nats://u:${secret}@h --redis-password ${secret}`);
    expect(title).toBe("ringcache start --node=a --nats=*** --redis-password=***");
  });
});
