/** Parses the command line, runs the command and returns its exit code: 0 success, 1 failure, 2 usage error. */
import { messageOf } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { thisRelease } from "../config/release.ts";
import { CommandError } from "./args/command-error.ts";
import { readEnvFiles } from "./args/env-file.ts";
import { optionFiles, withFiles } from "./args/environment.ts";
import { commandHelp, generalHelp } from "./args/help.ts";
import { inputWarnings } from "./args/input-warnings.ts";
import type { CommandName } from "./args/options.ts";
import { type CommandLine, parse } from "./args/parse.ts";
import { checkFlags } from "./args/unused-flags.ts";
import type { ClientContext } from "./client/client.ts";
import { commandsThatFindDev, urlOrDev } from "./client/find-dev.ts";
import { askPassword, followUser } from "./client/password.ts";
import { LogSink } from "./terminal/log-sink.ts";
import type { Terminal } from "./terminal/terminal.ts";

function writerTo(stream: NodeJS.WriteStream): (text: string | Buffer) => Promise<void> {
  // A closed pipe, as in `ringcache get k | head -1`, is not an error.
  stream.on("error", () => {});
  return (text) => new Promise((resolve) => stream.write(text, () => resolve()));
}

/** Writes to stderr without blocking, so that the process exits even if the reader has stalled. */
function writeToStderr(line: string): void {
  new LogSink(2, systemRuntime).write(line);
}

/** Asks for the password of `--user` if it isn't given. */
async function withPassword(user: string, terminal: Terminal): Promise<string> {
  if (user === "" || user.includes(":")) return user;
  if (!terminal.stdin.isTTY) {
    throw new CommandError(
      "--user needs a password: give NAME:PASSWORD in RINGCACHE_USER or RINGCACHE_USER_FILE.",
      2,
    );
  }
  return `${user}:${await askPassword(terminal, `Password for ${user}: `)}`;
}

/** Commands are imported on demand: `get --url` needs neither a coordination store nor the logger. */
async function load(
  line: CommandLine,
  terminal: Terminal,
  started: () => void,
  importModule: RunHooks["importModule"],
): Promise<() => Promise<number>> {
  const { command, access, operands, flags } = line;
  const values = { ...line.values, watch: line.values.watch || command === "top" };
  const files = optionFiles(line, terminal.env);
  const output = { out: writerTo(terminal.stdout), err: writerTo(terminal.stderr) };
  const context: ClientContext = { ...output, terminal, operands, values, runtime: systemRuntime };
  const client =
    (run: (context: ClientContext) => Promise<number>): (() => Promise<number>) =>
    async () => {
      if (access === "client-node") {
        const { withClientNode } = await import("./store/client-node.ts");
        return await withClientNode(line, context, run);
      }
      if (access !== "http") return await run(context);
      const user = await withPassword(values.user, terminal);
      const signedIn = { ...context, values: { ...values, user } };
      if (files.user !== undefined && user === values.user)
        Object.defineProperty(signedIn.values, "user", { get: followUser(files.user, user) });
      const hasUrl = flags.has("url") || terminal.env.RINGCACHE_URL || terminal.env.RINGCACHE_URL_FILE;
      if (!hasUrl && commandsThatFindDev.includes(command)) signedIn.values.url = await urlOrDev(signedIn);
      return await run(signedIn);
    };
  const commands: Record<CommandName, () => Promise<() => Promise<number>>> = {
    start: async () => {
      const { start } = await import("./commands/start.ts");
      return () => start(values, files, systemRuntime, started, { importModule });
    },
    dev: async () => {
      const { dev } = await import("./commands/dev.ts");
      return () => dev(values, files, systemRuntime, started);
    },
    dashboard: async () => {
      const { dashboard } = await import("./commands/dashboard.ts");
      return () => dashboard(values, files, systemRuntime, started, flags.has("node"));
    },
    status: async () => client((await import("./commands/status.ts")).status),
    top: async () => client((await import("./commands/status.ts")).status),
    drain: async () => client((await import("./commands/drain.ts")).drain),
    rebalance: async () => client((await import("./commands/rebalance.ts")).rebalance),
    recover: async () =>
      access !== "store"
        ? client((await import("./commands/recover.ts")).recover)
        : client((await import("./commands/recover-cluster.ts")).recoverCluster),
    remove: async () => client((await import("./commands/remove.ts")).remove),
    detach: async () => client((await import("./commands/detach.ts")).detach),
    upgrade: async () => client((await import("./commands/upgrade.ts")).upgrade),
    backup: async () => client((await import("./commands/backup.ts")).backup),
    restore: async () => client((await import("./commands/restore.ts")).restore),
    import: async () => client((await import("./commands/migrate.ts")).importKeys),
    export: async () => client((await import("./commands/migrate.ts")).exportKeys),
    user: async () => {
      const { user } = await import("./commands/user.ts");
      return () => user(context);
    },
    inspect: async () => client((await import("./commands/inspect.ts")).inspect),
    get: async () => client((await import("./commands/get.ts")).get),
    set: async () => client((await import("./commands/set.ts")).set),
    del: async () => client((await import("./commands/del.ts")).del),
    keys: async () => client((await import("./commands/keys.ts")).keys),
    owner: async () => client((await import("./commands/owner.ts")).owner),
    completion: async () => client((await import("./commands/completion.ts")).completion),
    cert: async () => client((await import("./commands/cert.ts")).cert),
  };
  return commands[command]();
}

const welcome = `ringcache: a cache that the processes of your application share

Try it, without installing anything else:
  ringcache dev                     three nodes in this process, with a dashboard at http://localhost:8081/
  ringcache set user:1 Alice --url http://localhost:8081
  ringcache get user:1 --url http://localhost:8082
  ringcache top --url http://localhost:8081

Start a node of a real cluster, coordinated through a folder, PostgreSQL or NATS:
  ringcache start --node node-1 --coordination ./.ringcache

\`ringcache --help\` lists all commands and options.
`;

/**
 * Whether a person typed just `ringcache`. Under a container or supervisor, there are flags or variables, or
 * no terminal.
 */
function isBareInvocation(args: readonly string[], { env, stdin, stdout }: Terminal): boolean {
  const isSet = Object.keys(env).some((name) => name.startsWith("RINGCACHE_"));
  return args.length === 0 && stdin.isTTY === true && stdout.isTTY === true && !isSet;
}

const nodeCommands: readonly CommandName[] = ["start", "dev", "dashboard"];

export interface RunHooks {
  /** Called before a command that doesn't start a node. */
  beforeClientCommand?(): void;
  /** Called when the code that a start needs has run: once a node serves, or after any other command. */
  warmedUp?(): void;
  /** Imports the module of `--hooks`. The bundled command is a cached script, which can't use `import()` itself. */
  readonly importModule?: (url: string) => Promise<unknown>;
}

export async function run(
  args: readonly string[],
  terminal: Terminal,
  printError: (line: string) => void = writeToStderr,
  { beforeClientCommand = () => {}, warmedUp = () => {}, importModule }: RunHooks = {},
): Promise<number> {
  try {
    const { corrections, warnings } = readEnvFiles(terminal.execArgv ?? [], terminal.env);
    // In place, because the PostgreSQL backend reads its variables from the process.
    Object.assign(terminal.env, corrections);
    for (const warning of warnings) printError(`ringcache: warning: ${warning}\n`);
    if (isBareInvocation(args, terminal)) {
      await writerTo(terminal.stdout)(welcome);
      return 0;
    }
    const request = parse(args, withFiles(terminal.env));
    if (request.kind === "run") {
      const isClientCommand = !nodeCommands.includes(request.command);
      if (isClientCommand) beforeClientCommand();
      if (request.title !== undefined) process.title = request.title;
      for (const warning of [...checkFlags(request), ...inputWarnings(request, terminal.env)])
        printError(`ringcache: warning: ${warning}\n`);
      const command = await load(request, terminal, warmedUp, importModule);
      const code = await command();
      if (isClientCommand) warmedUp();
      return code;
    }
    await writerTo(terminal.stdout)(
      request.kind === "version"
        ? `${thisRelease.release}\n`
        : request.command === undefined
          ? generalHelp()
          : commandHelp(request.command),
    );
    return 0;
  } catch (error) {
    printError(`ringcache: ${messageOf(error)}\n`);
    return error instanceof CommandError ? error.exitCode : 1;
  }
}
