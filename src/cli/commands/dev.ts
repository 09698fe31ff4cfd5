import { counted } from "../../base/counted.ts";
import type { Runtime } from "../../base/runtime.ts";
import { defaultNodeConfig, maxMemoryBytesMin } from "../../config/config.ts";
import { dashboardPages } from "../../dashboard/pages.ts";
import { type HttpApi, startHttp } from "../../http/server.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";
import { CacheNode } from "../../node/node.ts";
import { NodeSlot } from "../../node/node-slot.ts";
import { TlsTransport } from "../../peers/tls.ts";
import type { RedisServer } from "../../redis/server/server.ts";
import type { Log } from "../../telemetry/log.ts";
import { ProcessExposition } from "../../telemetry/metrics/process.ts";
import { findSpans } from "../../telemetry/tracing.ts";
import { CommandError } from "../args/command-error.ts";
import type { OptionFiles } from "../args/environment.ts";
import type { Values } from "../args/options.ts";
import { openServerTls, schemeOf } from "../client/tls.ts";
import { nodeControl } from "../node/control.ts";
import { dataOf, returningNodes } from "../node/data.ts";
import { type DevStore, openDevStore } from "../node/dev-store.ts";
import { fixHeapGrowth } from "../node/heap.ts";
import { exitOnInternalError, listenForStop, stopWithin } from "../node/lifecycle.ts";
import { explainLoading } from "../node/loading.ts";
import { createLog, type RootLog } from "../node/log.ts";
import { clientsPerPort, httpLimits, memoryLimits } from "../node/node-config.ts";
import { allowsRemoteClients, warnIfProtected } from "../node/protected.ts";
import { openRedis } from "../node/redis-server.ts";
import { listenForReload, onTerminalClosed } from "../node/reload-signals.ts";
import { type FileContext, openRedisPassword } from "../node/secret-files.ts";
import { openUsers } from "../node/users-file.ts";
import { LogSink } from "../terminal/log-sink.ts";

const closingMs = 10_000;

/** How long to wait for the cluster to form before printing the addresses anyway. */
const settleMs = 10_000;

type Close = () => Promise<void>;

/** The resources opened so far. Servers are closed first, because their in-flight requests need the nodes. */
interface Opened {
  readonly servers: Close[];
  readonly nodes: Close[];
  store?: DevStore;
}

async function closeAll({ servers, nodes, store }: Opened): Promise<void> {
  await Promise.all(servers.map((close) => close()));
  await Promise.all(nodes.map((close) => close()));
  store?.close();
}

/** `ringcache dev`: a whole cluster in this process, for trying out and for development. */
export async function dev(
  values: Values,
  files: OptionFiles,
  runtime: Runtime,
  started: () => void,
): Promise<number> {
  const sink = new LogSink(1, runtime);
  const log = await createLog({ level: values["log-level"], format: values["log-format"], sink });
  for (const name of ["http", "redis", "redis-cluster"] as const) {
    const address = values[name];
    const port = typeof address === "object" ? address.port : 0;
    if (port + values.nodes - 1 > 65_535) {
      throw new CommandError(`--${name} ${port} leaves no room for ${values.nodes} ports.`, 2);
    }
  }
  exitOnInternalError(log);
  const stop = listenForStop(runtime, log);
  const reloads = listenForReload(log);
  onTerminalClosed(() => stop.request("SIGHUP"));
  const opened: Opened = { servers: [], nodes: [] };
  let nodes: NodeAddresses[];
  try {
    nodes = await startNodes(values, { files, reloads, runtime, log }, sink, opened);
  } catch (error) {
    await closeAll(opened);
    throw error;
  }
  warnIfProtected(values, log);
  sink.write(gettingStartedText(nodes, values["tls-ca"], howToJoin(opened.store?.path, values.platform)));
  started();
  fixHeapGrowth();
  await stop.requested;
  await stopWithin(runtime, log, closingMs, () => closeAll(opened));
  const left = values.data === "" ? "gone" : `in ${values.data}`;
  sink.write(`Stopped ${counted(values.nodes, "node")}; the data is ${left}.\n`);
  return 0;
}

async function startNodes(
  values: Values,
  context: FileContext & { readonly log: RootLog },
  sink: LogSink,
  opened: Opened,
): Promise<NodeAddresses[]> {
  const { reloads, runtime } = context;
  const log: RootLog = context.log;
  const spans = await findSpans(log);
  const users = await openUsers(values.users, context);
  const redisUsers = users ?? (await openRedisPassword(values, context));
  const open: (HttpApi | RedisServer)[] = [];
  const processMetrics = new ProcessExposition(runtime, { log: sink, servers: open });
  const endpoints: Endpoints[] = [];
  const pages = dashboardPages();
  const tls = await openServerTls(values, runtime, log);
  if (tls !== undefined) reloads.push(tls.certificates);
  const clientsMax = clientsPerPort(values.nodes * (values.redis === undefined ? 1 : 2));
  const total = memoryLimits(values);
  const limits = {
    ...total,
    maxMemoryBytes: Math.max(Math.floor(total.maxMemoryBytes / values.nodes), maxMemoryBytesMin),
  };
  const joinWaitMs = values["request-deadline"];
  // Bind all ports first, so that no node starts if one of them is in use.
  for (let i = 0; i < values.nodes; i++) {
    const slot = new NodeSlot({ node: `node-${i + 1}`, ...limits, runtime, log, joinWaitMs });
    const { host, port } = values.http;
    const endpointsOfNode: Endpoints = { slot, port: 0, redis: undefined, closers: [] };
    const http = await startHttp({
      host,
      port: port === 0 ? 0 : port + i,
      budget: slot.budget,
      service: slot.http,
      log,
      runtime,
      users,
      isInsecure: allowsRemoteClients(values),
      hosts: values.host,
      isDev: true,
      limits: httpLimits(values["request-deadline"], clientsMax),
      moreMetrics: () => processMetrics.text(),
      pages,
      control: nodeControl(
        values,
        () => slot.node,
        () => void leave(endpointsOfNode, log.child({ node: slot.http.nodeId })),
      ),
      spans,
      tls,
    });
    open.push(http);
    opened.servers.push(() => http.close());
    endpointsOfNode.port = http.port;
    endpointsOfNode.closers.push(() => http.close());
    endpoints.push(endpointsOfNode);
    const redis = await openRedis(values, runtime, log, slot, { clientsMax, tls, users: redisUsers }, i);
    if (redis === undefined) continue;
    open.push(redis);
    opened.servers.push(() => redis.close());
    endpointsOfNode.closers.push(() => redis.close());
    endpointsOfNode.redis = redis;
  }
  const host = values.http.host === "" ? "localhost" : values.http.host;
  const store = await openDevStore(
    values.coordination,
    { ...values.http, port: endpoints[0]!.port },
    runtime,
    log,
  );
  opened.store = store;
  const start = async ({ slot, port, redis }: Endpoints): Promise<void> => {
    const nodeLog = log.child({ node: slot.http.nodeId });
    const coordination = store.connect(nodeLog);
    // No handover, because all nodes stop together.
    opened.nodes.push(async () => {
      await slot.node?.close();
      await coordination.close();
    });
    const node = await CacheNode.start({
      fileWarnings: () => reloads.flatMap((file) => file.warnings()),
      config: {
        ...defaultNodeConfig,
        node: slot.http.nodeId,
        platform: values.platform,
        partitions: values.partitions,
        backups: values.backups,
        ...limits,
        eviction: values.eviction,
        noEvict: values["no-evict"],
        peerHost: "127.0.0.1",
        advertiseHost: "127.0.0.1",
        advertiseHttp: formatAddress({ host, port }),
        advertiseRedisCluster: localAddressOf(redis?.cluster),
        requestDeadlineMs: values["request-deadline"],
        heartbeatMs: values.heartbeat,
        leaseMs: values.lease,
        drainTimeoutMs: values["drain-timeout"],
        recoveryWaitMs: values["recovery-wait"],
        readyTimeoutMs: values["ready-timeout"],
        slowLogThresholdMs: values["slow-log-threshold"],
      },
      coordination,
      runtime,
      transport: new TlsTransport({ protection: "plain", certificates: tls?.certificates }),
      spans,
      ...slot.nodeOptions,
      log: nodeLog,
      logControl: log.control,
      data: dataOf(values, slot.http.nodeId, log, (look) => explainLoading(slot, look)),
    });
    slot.attach(node);
  };
  const returning = await returningNodes(
    values,
    endpoints.map(({ slot }) => slot.http.nodeId),
  );
  // Start the nodes that have data first: a new node would otherwise create a different cluster.
  for (const isReturning of [true, false]) {
    const group = endpoints.filter(({ slot }) => returning.has(slot.http.nodeId) === isReturning);
    // Wait for every start to succeed or fail before anything is closed.
    const failed = (await Promise.allSettled(group.map(start))).find(
      (result) => result.status === "rejected",
    );
    if (failed !== undefined) throw failed.reason;
  }
  const first = endpoints[0]?.slot.node;
  await first?.ring.waitForNodes(values.nodes, settleMs).catch(() => undefined);
  await first?.ring.waitForPartitions(settleMs).catch(() => undefined);
  return endpoints.map(({ port, redis }) => ({
    url: `${schemeOf("http", values)}${formatAddress({ host, port })}`,
    redis: localAddressOf(redis),
  }));
}

/** A server's `host:port` for local clients. Empty if the server is off. */
function localAddressOf(endpoint: Address | undefined): string {
  return endpoint === undefined
    ? ""
    : formatAddress({ host: endpoint.host || "localhost", port: endpoint.port });
}

/** A node and its servers, which are opened before it starts. */
interface Endpoints {
  readonly slot: NodeSlot;
  port: number;
  redis: RedisServer | undefined;
  readonly closers: Close[];
}

/** Drains and stops one node while the others keep running. */
async function leave({ slot: { node }, closers }: Endpoints, log: Log): Promise<void> {
  if (node === undefined || node.ring.state !== "open") return;
  log.info({ event: "stopping", by: "drain" }, "leaving the ring");
  await node.evacuate();
  await Promise.all(closers.map((close) => close()));
  await node.leave();
  log.info({ event: "stopped" }, "stopped");
}

/** A node's addresses. `redis` is `host:port`, or empty if the Redis server is off. */
interface NodeAddresses {
  readonly url: string;
  readonly redis: string;
}

function howToJoin(folder: string | undefined, clusterName: string): string {
  if (folder === undefined) return "";
  const named =
    clusterName === defaultNodeConfig.platform ? "" : `, platform: ${JSON.stringify(clusterName)}`;
  return `
From an application on this machine:

  import { sharedCache } from "ringcache";
  const cache = sharedCache({ coordination: ${JSON.stringify(folder)}${named}, role: "client" });
`;
}

/**
 * The getting-started text, with commands that can be pasted. `ca` is the CA bundle to trust if the servers
 * use TLS.
 */
function gettingStartedText(nodes: readonly NodeAddresses[], ca: string, joining: string): string {
  const urls = nodes.map(({ url }) => url);
  const [first = ""] = urls;
  const second = urls[1] ?? first;
  const third = urls[2] ?? second;
  const redis = nodes.find((node) => node.redis !== "")?.redis;
  const isSecure = first.startsWith("https:");
  const curl = isSecure && ca !== "" ? `curl --cacert ${ca}` : "curl";
  const redisCli = isSecure ? `redis-cli --tls${ca === "" ? "" : ` --cacert ${ca}`}` : "redis-cli";
  return `
A cluster of ${counted(urls.length, "node")} runs in this process:
${nodes.map(({ url, redis }, i) => `  node-${i + 1}  ${url}${redis === "" ? "" : `  redis${isSecure ? "s" : ""}://${redis}`}`).join("\n")}

The dashboard: ${first}/

Try, in another terminal:

  # Set a value (any node will do: it routes to the owner of the key)
  ${curl} -X POST ${first}/set \\
    -H "Content-Type: application/json" \\
    -d '{"key":"user:1","value":"Alice"}'

  # Get the value (from any node)
  ${curl} ${second}/get?key=user:1

  # Check which node owns a key
  ${curl} ${first}/owner?key=user:1

  # Delete a value
  ${curl} -X DELETE ${third}/delete?key=user:1

  # View cache statistics
  ${curl} ${first}/stats
${
  redis === undefined
    ? ""
    : `
  # The same cache, with any Redis client
  ${redisCli} -p ${redis.slice(redis.lastIndexOf(":") + 1)} set user:2 Bob
`
}${joining}
Ctrl-C stops it.

`;
}
