/** Finds out from the coordination store whether a cluster has a member, without starting a node. */
import { connect } from "node:net";
import { NextRun } from "../base/next-run.ts";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import type { StoreAddress } from "../coordination/address.ts";
import type { CredentialSource } from "../coordination/postgres/credentials.ts";
import { SqlState, sqlStateOf } from "../coordination/postgres/errors.ts";
import { tableIn } from "../coordination/postgres/schema.ts";
import { type PostgresTarget, parsePostgresUrl } from "../coordination/postgres/url.ts";
import type { NodeOptions } from "../library/node/node-options.ts";
import { localPidOf } from "../library/shared-node.ts";
import { Database } from "../query-cache/database.ts";
import { literal } from "../query-cache/sql.ts";
import { natsSettingsOf } from "../ring/join.ts";
import { storeOf } from "../ring/member-options.ts";
import { isClient, type MemberRecord } from "../ring/membership/member-record.ts";
import { openCoordination } from "../ring/open-coordination.ts";
import { readSettings } from "../ring/partition-map/settings.ts";
import { readRecords } from "../ring/recovery/stored-cluster.ts";
import { Startup } from "../ring/startup.ts";
import { silentLog as log } from "../telemetry/log.ts";

const timeoutMs = 1_000;

type ReadRecords = () => Promise<readonly MemberRecord[]>;

/** Returns a function that resolves with false only if a reading that began after its call has found no member. */
export function memberLookupOf(
  options: NodeOptions,
  credentials: CredentialSource | undefined,
): () => Promise<boolean> {
  const { platform = defaultNodeConfig.platform } = options;
  const address = storeOf(options) as StoreAddress;
  const read =
    address.kind === "postgres"
      ? tableReaderOf({ ...parsePostgresUrl(address.url, process.env), credentials }, platform)
      : () => readStore(address, platform, options);
  const lookups = new NextRun(async () => {
    const members = (await read()).filter((record) => !isClient(record) && !record.dead);
    return (await Promise.all(members.map(hasCrashed))).includes(false);
  });
  // The store's database may not exist yet, or a script may have just dropped it.
  return () => lookups.request().catch(({ cause }) => sqlStateOf(cause?.cause) !== SqlState.unknownDatabase);
}

/**
 * The last member leaves its record behind if it is killed, as a development server may be. A missing PID alone proves nothing,
 * because containers can share a host name, nor does a refused connection, which a firewall can cause.
 */
async function hasCrashed({ id, host, port }: MemberRecord): Promise<boolean> {
  const pid = localPidOf(id);
  if (pid === undefined || isRunning(pid)) return false;
  const socket = connect({ host, port, timeout: timeoutMs }).unref();
  return await new Promise<boolean>((resolve) => {
    socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "ECONNREFUSED"));
    for (const event of ["connect", "timeout"]) socket.on(event, () => resolve(false));
  }).finally(() => socket.destroy());
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
}

/** Unlike the store's own client, this creates no table, and its connection doesn't keep the process alive. */
function tableReaderOf(target: PostgresTarget, clusterName: string): ReadRecords {
  const database = new Database(target, runtime, timeoutMs);
  const table = tableIn(target.schema);
  let hasTable = false;
  return async () => {
    hasTable ||= (await database.query(`SELECT to_regclass(${literal(table)}) AS name`))!.name !== null;
    if (!hasTable) return [];
    const row =
      await database.query(`SELECT coalesce(json_agg(convert_from(value, 'UTF8')::json), '[]') AS json
      FROM ${table} WHERE bucket = ${literal(`${clusterName}-members`)} AND value IS NOT NULL`);
    return JSON.parse(row!.json!);
  };
}

async function readStore(
  address: StoreAddress,
  clusterName: string,
  options: NodeOptions,
): ReturnType<ReadRecords> {
  const startup = new Startup({ runtime, log, timeoutMs });
  const coordination = await openCoordination(
    { address, nats: natsSettingsOf(options), runtime, log },
    startup,
  );
  const read = async (): ReturnType<ReadRecords> => {
    // The first member must be the one to create the members bucket, with its options.
    if (!(await readSettings(await coordination.openBucket(`${clusterName}-ring`), clusterName))) return [];
    return (await readRecords(await coordination.openBucket(`${clusterName}-members`))).map(
      ({ record }) => record,
    );
  };
  try {
    return await startup.within("the members", read());
  } finally {
    startup.close();
    await coordination.close();
  }
}
