/**
 * Runs a command from `--coordination`: joins as a client node for the command's duration, and serves it the usual APIs.
 * Their ports are on loopback and need a random password, which never leaves this process.
 */
import { settledWithin } from "../../base/runtime.ts";
import { defaultNodeConfig, type NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { startHttp } from "../../http/server.ts";
import { formatAddress } from "../../net/addresses.ts";
import { CacheNode } from "../../node/node.ts";
import { NodeSlot } from "../../node/node-slot.ts";
import { generateNodeId } from "../../ring/node-id.ts";
import { defaultPeerTls } from "../../ring/open-coordination.ts";
import { livingMembers, memberOf } from "../../ring/partition-map/partition-map.ts";
import { Ring } from "../../ring/ring.ts";
import { Startup } from "../../ring/startup.ts";
import { silentLog as log } from "../../telemetry/log.ts";
import { defaultUser } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { CommandError } from "../args/command-error.ts";
import { type CommandName, options, type Values } from "../args/options.ts";
import type { CommandLine } from "../args/parse.ts";
import type { ClientContext } from "../client/client.ts";
import { openTls } from "../client/tls.ts";
import { nodeControl } from "../node/control.ts";
import { clientsPerPort } from "../node/node-config.ts";
import { openRedis } from "../node/redis-server.ts";
import { storeOptionsOf } from "../node/store-options.ts";
import { catchInterruption } from "./interruption.ts";
import { reachMember } from "./reach-member.ts";
import { readCluster } from "./read-cluster.ts";
import { RingService } from "./ring-service.ts";
import { withStore } from "./with-store.ts";

/** These need no entries, so they also work on a `joinRing` cluster. */
const ringCommands: readonly CommandName[] = ["status", "top", "owner", "rebalance", "upgrade", "recover"];
/** The `--timeout` of `rebalance` allows minutes for moving data. A cluster that is down is reported sooner. */
const joinMsMax = 30_000;
/** If the store doesn't answer, the members remove the node's record once its lease has expired. */
const closeMsMax = 3_000;
const loopback = { host: "127.0.0.1", port: 0 } as const;

export async function withClientNode(
  line: CommandLine,
  context: ClientContext,
  run: (context: ClientContext) => Promise<number>,
): Promise<number> {
  const { runtime, values } = context;
  const timeoutMs = Math.min(values.timeout, joinMsMax);
  const endMs = runtime.monotonicMs() + timeoutMs;
  const startup = new Startup({ runtime, log, timeoutMs });
  const interruption = catchInterruption();
  void interruption.exitCode.then(() => startup.abort());
  const joinAndRun = async (coordination: Coordination): Promise<number> => {
    const node = new ClientNode(line, context);
    try {
      const { ring, slot } = await node.join(coordination, startup);
      const served = await node.serve(ring, slot);
      const running = reachMember(ring, runtime, endMs - runtime.monotonicMs()).then(() => run(served));
      return await Promise.race([running, interruption.exitCode]);
    } finally {
      await node.close();
    }
  };
  try {
    return await withStore(context, joinAndRun, { startup });
  } catch (error) {
    if (!startup.isAborted) throw error;
    return await interruption.exitCode;
  } finally {
    interruption.close();
  }
}

class ClientNode {
  readonly #line: CommandLine;
  readonly #context: ClientContext;
  readonly #opened: (() => Promise<void>)[] = [];

  constructor(line: CommandLine, context: ClientContext) {
    this.#line = line;
    this.#context = context;
  }

  /** The slot stays empty in a `joinRing` cluster. */
  async join(coordination: Coordination, startup: Startup): Promise<{ ring: Ring; slot: NodeSlot }> {
    const { command, flags } = this.#line;
    const { values, runtime } = this.#context;
    const { platform } = values;
    const stored = await readCluster(platform, coordination, startup, runtime);
    // RINGCACHE_NODE is ignored, because where it is set, it names an existing node of the cluster.
    const node = flags.has("node") ? values.node : `cli-${generateNodeId()}`;
    if (memberOf(stored.map, node) !== undefined)
      throw new CommandError(`--node names this command's own client node, but ${node} is a member.`, 2);
    const isRing = livingMembers(stored.map).every(({ about }) => about?.kind === "ring");
    if (isRing && !ringCommands.includes(command))
      throw new CommandError(`Cluster "${platform}" was started with joinRing and stores no entries.`, 1);
    const config: NodeConfig = { ...defaultNodeConfig, ...stored.config, node, platform, role: "client" };
    const peerTls = values["peer-tls"] || defaultPeerTls(storeOptionsOf(values).address, config);
    const tls = await openTls(values, peerTls, runtime, log);
    this.#opened.push(async () => tls.close());
    const joining = { config, coordination, runtime, log, startup, transport: tls.transport };
    const slot = new NodeSlot({ ...config, runtime, log });
    if (!isRing) slot.attach(await CacheNode.start({ ...joining, ...slot.nodeOptions }));
    const ring = slot.node?.ring ?? (await Ring.join(joining));
    this.#opened.push(async () => {
      await ring.close();
      await slot.node?.close();
    });
    return { ring, slot };
  }

  /** Opens the servers, and returns the context in which the command uses them. */
  async serve(ring: Ring, slot: NodeSlot): Promise<ClientContext> {
    const { values, runtime } = this.#context;
    const password = runtime.randomBytes(32).toString("hex");
    const user = defaultUser(password);
    const users = new Users([user], runtime, log);
    const http = await startHttp({
      ...loopback,
      service: slot.node === undefined ? new RingService(ring) : slot.http,
      control: nodeControl(
        values,
        () => ({ ring, evacuate: () => ring.drain() }),
        () => {},
      ),
      limits: { closeGraceMs: 0, closeTimeoutMs: 0 },
      budget: slot.budget,
      users,
      runtime,
      log,
    });
    this.#opened.push(() => http.close());
    if (options["node-redis"].commands.includes(this.#line.command)) {
      const settings: Values = { ...values, redis: loopback, "redis-cluster": "off", "disable-lua": true };
      const shared = { clientsMax: clientsPerPort(2), users, tls: undefined };
      const redis = await openRedis(settings, runtime, log, slot, shared);
      this.#opened.push(async () => redis?.close());
    }
    return {
      ...this.#context,
      values: { ...values, url: `http://${formatAddress(http)}`, user: `${user.name}:${password}` },
      clientNode: {
        id: ring.nodeId,
        target: `cluster "${values.platform}" in ${ring.coordination.location}`,
        reachMember: (timeoutMs) => reachMember(ring, runtime, timeoutMs),
      },
    };
  }

  async close(): Promise<void> {
    for (const close of this.#opened.reverse())
      await settledWithin(this.#context.runtime, close(), closeMsMax);
  }
}
