import { type Runtime, retainTickObject } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import { dashboardPages } from "../../dashboard/pages.ts";
import { type HttpApi, startHttp } from "../../http/server.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { NodeHooks } from "../../node/hook-access.ts";
import { CacheNode } from "../../node/node.ts";
import { NodeSlot } from "../../node/node-slot.ts";
import type { DataOptions } from "../../node/persistence/persistence.ts";
import type { RedisServer } from "../../redis/server/server.ts";
import { openHosts, partitionsOf, ringBucketOf } from "../../ring/join.ts";
import { defaultPeerTls, openCoordination } from "../../ring/open-coordination.ts";
import { Startup } from "../../ring/startup.ts";
import type { LogControl } from "../../telemetry/log.ts";
import { ProcessExposition } from "../../telemetry/metrics/process.ts";
import { findSpans } from "../../telemetry/tracing.ts";
import type { User } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import type { OptionFiles } from "../args/environment.ts";
import type { Values } from "../args/options.ts";
import { openTls, schemeOf } from "../client/tls.ts";
import { nodeControl } from "../node/control.ts";
import { dataOf } from "../node/data.ts";
import { fixHeapGrowth, limitGarbage } from "../node/heap.ts";
import { type ImportModule, loadHooks } from "../node/hooks-module.ts";
import { exitOnInternalError, listenForStop, stopWithin } from "../node/lifecycle.ts";
import { explainLoading, showLoading } from "../node/loading.ts";
import { createLog } from "../node/log.ts";
import {
  advertisedAddress,
  clientsPerPort,
  httpLimits,
  memoryLimits,
  nodeConfig,
} from "../node/node-config.ts";
import { allowsRemoteClients, warnIfProtected } from "../node/protected.ts";
import { openRedis } from "../node/redis-server.ts";
import { listenForReload, onTerminalClosed } from "../node/reload-signals.ts";
import { type FileContext, followStoreUrl, openRedisPassword } from "../node/secret-files.ts";
import { storeOptionsOf } from "../node/store-options.ts";
import { openUsers } from "../node/users-file.ts";
import { LogSink } from "../terminal/log-sink.ts";

/** Reasons for stopping, and the exit code after a disk failure (EX_IOERR in `sysexits.h`). */
const diskFailed = "disk";
const drainRequested = "drain";
const diskFailedCode = 74;
/**
 * Shutdown time on top of the drain: lets writes to an unreachable coordination store time out, and in-flight
 * HTTP requests finish.
 */
const closingMs = 30_000;

/** Customizes `start` for another command that runs a node. */
export interface Variation {
  /** Stops when its terminal is closed. */
  readonly isInteractive?: boolean;
  /** See `StartupOptions.describe`. */
  waitsFor?(step: string): string;
  /** The only user, in place of a users file. */
  readonly user?: User | undefined;
  /** Printed once the node serves at `url`. */
  serving?(url: string): string;
  /** See `RunHooks.importModule`. */
  readonly importModule?: ImportModule | undefined;
}

/**
 * `ringcache start`: joins the cluster and serves until a signal, then hands everything over and leaves. Calls
 * `started` once it serves.
 */
export async function start(
  values: Values,
  files: OptionFiles,
  runtime: Runtime,
  started: () => void,
  variation: Variation = {},
): Promise<number> {
  retainTickObject();
  const sink = new LogSink(1, runtime);
  const { "log-level": level, "log-format": format } = values;
  const root = await createLog({ level, format, sink });
  const log = root.child({ node: values.node });
  exitOnInternalError(log);
  const stop = listenForStop(runtime, log);
  const reloads = listenForReload(log);
  if (variation.isInteractive === true) onTerminalClosed(() => stop.request("SIGHUP"));
  const startup = new Startup({
    runtime,
    log,
    timeoutMs: values["start-timeout"],
    describe: variation.waitsFor,
  });
  void stop.requested.then(() => startup.abort());
  let running: Running;
  try {
    const hooks = await startup.untimed(loadHooks(values.hooks, variation.importModule));
    const context = { files, reloads, runtime, log, logControl: root.control, hooks, user: variation.user };
    running = await startNode(values, context, sink, startup, (by) => stop.request(by));
  } catch (error) {
    if (!startup.isAborted) throw error;
    log.info({ event: "stopped" }, "stopped before the node had joined");
    return 0;
  }
  const { config, redis } = running;
  const { advertiseHttp: http, advertiseRedisCluster: redisCluster, platform } = config;
  const endpoints = {
    http,
    ...(redis !== undefined && { redis: advertisedAddress(redis, config.advertiseHost) }),
    ...(redisCluster !== "" && { redisCluster }),
  };
  log.info(
    { event: "serving", ...endpoints, platform, ...running.store },
    `serving on ${schemeOf("http", values)}${http}${endpoints.redis === undefined ? "" : ` and ${schemeOf("redis", values)}${endpoints.redis}`}`,
  );
  if (variation.user === undefined) warnIfProtected(values, log);
  if (variation.serving !== undefined) sink.write(variation.serving(`${schemeOf("http", values)}${http}/`));
  void running.ready.then(notifySupervisor);
  started();
  fixHeapGrowth();
  limitGarbage(runtime, running.budget, running.memoryLimitBytes);
  const by = await stop.requested;
  const isDiskFailure = by === diskFailed;
  log.info({ event: "stopping", by }, "leaving the ring; a second signal stops at once");
  await stopWithin(runtime, log, config.drainTimeoutMs + closingMs, () =>
    running.stop(by === drainRequested),
  );
  log.info({ event: "stopped" }, "stopped");
  return isDiskFailure ? diskFailedCode : 0;
}

/** PM2's `wait_ready` waits for this message. Without such a supervisor, there is no IPC channel. */
function notifySupervisor(): void {
  if (process.connected) process.send?.("ready");
}

interface Running {
  readonly config: NodeConfig;
  readonly redis: RedisServer | undefined;
  /** Log fields that identify the coordination store. */
  readonly store: { readonly coordination: string; readonly nats?: string };
  /** See {@link CacheNode.whenReady}. */
  readonly ready: Promise<void>;
  readonly budget: BufferBudget;
  /** CONFIG SET may change it. */
  memoryLimitBytes(): number;
  /** With `isPermanent`, the node leaves permanently and also hands over the data that it holds on disk. */
  stop(isPermanent: boolean): Promise<void>;
}

/** If a step fails, closes everything that earlier steps opened. */
async function startNode(
  values: Values,
  context: FileContext & { readonly logControl: LogControl; readonly hooks: NodeHooks } & Pick<
      Variation,
      "user"
    >,
  sink: LogSink,
  startup: Startup,
  leave: (by: string) => void,
): Promise<Running> {
  const { reloads, runtime, log } = context;
  const limits = memoryLimits(values);
  const opened: (() => Promise<void>)[] = [];
  try {
    const spans = await findSpans(log);
    const users = context.user
      ? new Users([context.user], runtime, log)
      : await openUsers(values.users, context);
    const store = storeOptionsOf(values);
    const given = { advertiseHost: values.advertise, peerHost: values["peer-port"].host };
    const peerTls = values["peer-tls"] || defaultPeerTls(store.address, given);
    const tls = await openTls(values, peerTls, runtime, log);
    opened.push(async () => tls.close());
    reloads.push(tls);
    const url = await followStoreUrl(values, context);
    const coordination = await openCoordination(
      { ...store, currentUrl: url && (() => url.value), runtime, log },
      startup,
    );
    // The store may have closed the connection because the password has just changed.
    coordination.onStatus(() => void url?.reload());
    opened.push(() => coordination.close());
    const awaited = (): string => startup.awaited;
    const joinWaitMs = values["request-deadline"];
    const slot = new NodeSlot({
      node: values.node,
      ...limits,
      runtime,
      log,
      awaited,
      joinWaitMs,
    });
    const clientsMax = clientsPerPort(values.redis === undefined ? 1 : 2);
    const open: (HttpApi | RedisServer)[] = [];
    const processMetrics = new ProcessExposition(runtime, { log: sink, servers: open });
    const http = await startHttp({
      ...values.http,
      budget: slot.budget,
      service: slot.http,
      log,
      runtime,
      users,
      isInsecure: allowsRemoteClients(values),
      hosts: values.host,
      limits: httpLimits(values["request-deadline"], clientsMax),
      pages: dashboardPages(),
      control: nodeControl(
        values,
        () => slot.node,
        () => leave(drainRequested),
      ),
      moreMetrics: () => processMetrics.text(),
      spans,
      tls: tls.serverTls,
    });
    open.push(http);
    opened.push(() => http.close());
    const redis = await openRedis(values, runtime, log, slot, {
      clientsMax,
      tls: tls.serverTls,
      users: users ?? (await openRedisPassword(values, context)),
    });
    if (redis !== undefined) open.push(redis);
    opened.push(async () => redis?.close());
    const hosts = await openHosts(given, coordination, startup);
    const asked = nodeConfig(values, { host: values.http.host, port: http.port }, redis?.cluster, hosts);
    const isClient = asked.role === "client";
    const partitions = isClient
      ? await partitionsOf(asked.platform, coordination, startup)
      : asked.partitions;
    const config = { ...asked, partitions };
    if (users !== undefined) {
      const bucket = await ringBucketOf(config.platform, coordination, startup);
      await startup.within("the list of revoked tokens", users.signOuts.follow(bucket));
    }
    const loading: DataOptions["loading"] = (look) => {
      explainLoading(slot, look);
      void showLoading(look, sink, runtime);
    };
    const joined = await CacheNode.start({
      config,
      coordination,
      runtime,
      transport: tls.transport,
      fileWarnings: () => reloads.flatMap((file) => file.warnings()),
      log,
      logControl: context.logControl,
      ...slot.nodeOptions,
      ...context.hooks,
      spans,
      startup,
      data: dataOf(values, "", log, loading, () => leave(diskFailed)),
    });
    slot.attach(joined);
    const { location } = coordination;
    return {
      config,
      redis,
      store: { coordination: location, ...(store.address.kind === "nats" && { nats: location }) },
      ready: joined.whenReady(),
      budget: slot.budget,
      memoryLimitBytes: () => joined.runtimeConfig.memoryLimitBytes,
      async stop(isPermanent) {
        // The servers stay open while the node drains, and forward requests to the new owners.
        await (isPermanent ? joined.evacuate() : joined.drain());
        await Promise.all([http.close(), redis?.close()]);
        await joined.leave().finally(() => coordination.close());
        tls.close();
      },
    };
  } catch (error) {
    for (const close of opened.reverse()) await close();
    throw error;
  }
}
