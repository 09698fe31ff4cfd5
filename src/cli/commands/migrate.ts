/** `ringcache import URL` and `ringcache export URL`: the same copy in opposite directions, through a node's Redis port. */
import { messageOf } from "../../base/errors.ts";
import { globOf } from "../../input/glob.ts";
import type { StatusReport } from "../../reports/report.ts";
import { clientKey, databaseOf } from "../../storage/databases.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult, requestJson } from "../client/client.ts";
import { Members } from "../client/members.ts";
import { Deployment } from "../migration/deployment.ts";
import { nodeEndpoint, remoteEndpoint } from "../migration/endpoints.ts";
import { libraryEntries } from "../migration/library-entries.ts";
import { type DatabasePair, Migration, type MigrationOptions } from "../migration/migration.ts";
import { parseRedisUrl } from "../migration/redis-url.ts";
import { Summary } from "../migration/summary.ts";
import { Progress } from "../terminal/progress.ts";

const signals = ["SIGINT", "SIGTERM"] as const;
const statsTimeoutMs = 2_000;

export function importKeys(context: ClientContext): Promise<number> {
  return migrate(context, "import");
}

export function exportKeys(context: ClientContext): Promise<number> {
  return migrate(context, "export");
}

async function migrate(context: ClientContext, direction: "import" | "export"): Promise<number> {
  const { values, operands } = context;
  const url = parseRedisUrl(operands[0] ?? "");
  // Hides the password from the process list.
  if (url.password !== "") process.title = `ringcache ${direction}`;
  if (values.database !== "" && url.database === undefined) {
    throw new CommandError("--database needs a database in the URL too, as in redis://HOST/0.", 2);
  }
  const remote = new Deployment(await remoteEndpoint(context, url));
  const status = await new Members(context).status(values.timeout);
  const node = new Deployment(await nodeEndpoint(context, status));
  try {
    await open(remote, "Check the URL (rediss:// for TLS), --remote-password and --remote-ca.");
    await open(node, "This is the node's Redis port: check --node-redis, and --user or --redis-password.");
    if (!node.isRingcache) {
      throw new CommandError(
        `${node.seed.address} is not a ringcache node. Give its Redis address with --node-redis.`,
        1,
      );
    }
    // It may be the same cluster under another address, and the copy would then write to its source.
    if (remote.isRingcache) {
      throw new CommandError(
        `${remote.seed.address} is a ringcache node. Use backup and restore between ringcache clusters.`,
        1,
      );
    }
    const [source, target] = direction === "import" ? [remote, node] : [node, remote];
    const databaseAt = (side: Deployment): number =>
      Number((side === node && values.database) || url.database);
    const databases =
      url.database === undefined
        ? (await source.databases()).map((database) => ({ from: database, to: database }))
        : [{ from: databaseAt(source), to: databaseAt(target) }];
    return await runAndReport(context, { source, target, databases, status });
  } finally {
    remote.close();
    node.close();
  }
}

async function open(deployment: Deployment, advice: string): Promise<void> {
  try {
    await deployment.open();
  } catch (cause) {
    throw new CommandError(`${messageOf(cause).replace(/\.$/, "")}. ${advice}`, 1, { cause });
  }
}

interface Plan {
  readonly source: Deployment;
  readonly target: Deployment;
  readonly databases: readonly DatabasePair[];
  readonly status: StatusReport;
}

/** Prints the summary even if the run is interrupted or fails. */
async function runAndReport(context: ClientContext, plan: Plan): Promise<number> {
  const { runtime, terminal } = context;
  const { match, replace, "dry-run": isDryRun } = context.values;
  const startMs = runtime.monotonicMs();
  const summary = new Summary(isDryRun);
  const progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  const controller = new AbortController();
  const interrupt = (): void => controller.abort(new CommandError("Interrupted.", 1));
  for (const name of signals) process.once(name, interrupt);
  try {
    await run(context, {
      ...plan,
      runtime,
      signal: controller.signal,
      match,
      replace,
      isDryRun,
      summary,
      progress,
    });
  } catch (error) {
    summary.errors.push(`Stopped early: ${messageOf(error)}`);
  } finally {
    for (const name of signals) process.off(name, interrupt);
    progress.clear();
  }
  await printResult(context, summary, summary.text(runtime.monotonicMs() - startMs));
  return summary.isComplete ? 0 : 1;
}

async function run(context: ClientContext, options: Plan & MigrationOptions): Promise<void> {
  const { source, target, databases, summary, progress, isDryRun } = options;
  const migration = new Migration(options);
  const staleness = await source.staleness();
  if (staleness !== undefined) summary.errors.push(`The source ${staleness}.`);
  const before = await evictionCounters(context, options);
  for (const pair of databases) {
    progress.print(`From ${source.seed.address}/${pair.from} to ${target.seed.address}/${pair.to}`);
    await migration.copy(pair);
  }
  const after = isDryRun ? [] : await evictionCounters(context, options);
  const evicted = after.map((count, i) => count - before[i]!);
  if (evicted.some((count) => count > 0)) {
    summary.errors.push(
      "The target evicted keys during the copy. Give it more memory; --verify names the missing keys.",
    );
  }
  // A counter that fell was reset.
  const mayHaveEvicted = evicted.some((count) => !(count >= 0));
  if (mayHaveEvicted && !context.values.verify)
    progress.print("The target doesn't report its evictions, so the copy is verified.");
  if (context.values.verify || mayHaveEvicted) for (const pair of databases) await migration.verify(pair);
  if (await source.hasResharded())
    summary.errors.push("Slots of the source moved, so keys may be missing. Repeat the copy.");
  if (!source.isRingcache) return;
  await noteLibraryEntries(context, options).catch((error) => {
    summary.errors.push(`The check for tags, locks and other library data failed: ${messageOf(error)}`);
  });
}

/** A ringcache node counts only its own evictions, so all members are asked. NaN for one that can't be. */
function evictionCounters(context: ClientContext, { target, status }: Plan): Promise<number[]> {
  const { protocol } = new URL(context.values.url);
  const members = target.isRingcache ? status.members : [];
  const ofMembers = members.map(({ http }) =>
    http === "" || context.clientNode !== undefined
      ? Number.NaN
      : requestJson(context, "GET", "/stats", {
          url: `${protocol}//${http}`,
          timeoutMs: statsTimeoutMs,
        }).then(
          ({ body }) => Number(body.total_evicted),
          () => Number.NaN,
        ),
  );
  return Promise.all([target.evictions(), ...ofMembers]);
}

/** The library writes only to database 0. */
async function noteLibraryEntries(context: ClientContext, options: Plan & MigrationOptions): Promise<void> {
  const { source, databases, match, summary, signal } = options;
  if (!databases.some(({ from }) => from === 0)) return;
  await source.select(0);
  const matches = globOf(Buffer.from(match));
  for await (const entries of libraryEntries(context)) {
    signal.throwIfAborted();
    const notes = entries.map(async ({ key: stored, loss }) => {
      const key = clientKey(stored);
      if (databaseOf(stored) !== 0 || !matches(key)) return;
      if ((await source.send("EXISTS", key)) === 1) summary.note("altered", loss, 0, key);
    });
    await Promise.all(notes);
  }
}
