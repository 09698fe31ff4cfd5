/**
 * Turns an application's options into what a node needs to start: validated settings, a transport and a
 * connection to the coordination store.
 */

import { networkInterfaces } from "node:os";
import { isMainThread } from "node:worker_threads";
import { processId, systemId } from "../base/machine.ts";
import { type Reword, rewordError, rewordFor } from "../base/option-names.ts";
import { type Runtime, systemRuntime } from "../base/runtime.ts";
import type { NodeConfig, PeerTls } from "../config/config.ts";
import { type About, thisRelease } from "../config/release.ts";
import type { Bucket, Coordination } from "../coordination/coordination.ts";
import { MemoryCoordination } from "../coordination/memory.ts";
import { parseBoolean } from "../input/choice.ts";
import { openCertificates } from "../net/tls/certificates.ts";
import { type Links, openLinks } from "../peers/links.ts";
import { tcpTransport } from "../peers/tcp.ts";
import type { Transport } from "../peers/transport.ts";
import type { Log } from "../telemetry/log.ts";
import { chooseHosts, type Hosts } from "./advertise.ts";
import {
  configOf,
  Embedded,
  loggerOf,
  type MemberOptions,
  type StorageConfig,
  storeOf,
} from "./member-options.ts";
import { unnamedMemberId } from "./node-id.ts";
import { defaultPeerTls, openCoordination, type StoreOptions } from "./open-coordination.ts";
import { readSettings } from "./partition-map/settings.ts";
import { Startup } from "./startup.ts";

export interface OpenMembership {
  readonly config: NodeConfig;
  readonly about: About;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly transport: Transport;
  /** Warnings about secrets and certificates that can't be reloaded. */
  fileWarnings(): readonly string[];
  readonly log: Log;
  readonly startup: Startup;
  readonly reword: Reword;
  /** Closes the connection to the coordination store and stops reloading the link files. */
  release(): Promise<void>;
}

/**
 * Connects to the coordination store, and disconnects again if `start` fails. Throws OPTION_INVALID,
 * COORDINATION_REFUSED, COORDINATION_UNAVAILABLE and the errors of `start`, all with option names instead of flags.
 * `storage` applies only to a cache. `signal` aborts startup.
 */
export async function startMembership<T>(
  options: MemberOptions,
  start: (membership: OpenMembership) => Promise<T>,
  storage: Partial<StorageConfig> = {},
  setup?: MembershipSetup,
): Promise<T> {
  const reword = rewordFor({ ...options, log: undefined });
  let membership: OpenMembership | undefined;
  try {
    membership = { ...(await openMembership(options, storage, setup)), reword };
    return await start(membership);
  } catch (error) {
    await membership?.release();
    throw rewordError(error, reword);
  }
}

interface MembershipSetup extends Pick<StoreOptions, "credentials" | "sparesStandbys"> {
  /** Whether the node ends with a worker thread of the application. Default: whether this thread is a worker. */
  readonly isWorker?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Validates the options, connects to the coordination store, and chooses the node's addresses and ID. */
export async function openMembership(
  options: MemberOptions,
  storage: Partial<StorageConfig> = {},
  { signal, credentials, sparesStandbys, isWorker = !isMainThread }: MembershipSetup = {},
): Promise<Omit<OpenMembership, "reword">> {
  const asked = configOf(options, storage);
  const store = storeOf(options);
  const log = loggerOf(options);
  const runtime = systemRuntime;
  const startup = new Startup({ runtime, log, timeoutMs: asked.startTimeoutMs });
  if (signal?.aborted === true) startup.abort();
  signal?.addEventListener("abort", () => startup.abort());
  const coordination =
    store instanceof Embedded
      ? new MemoryCoordination(store.store)
      : await openCoordination(
          { address: store, credentials, sparesStandbys, nats: natsSettingsOf(options), runtime, log },
          startup,
        );
  let links: Links | undefined;
  const release = async (): Promise<void> => {
    startup.close();
    links?.close();
    await coordination.close();
  };
  try {
    // Embedded nodes share one process, so their links need no TLS.
    if (!(store instanceof Embedded)) {
      links = await linksOf(options, options.peerTls ?? defaultPeerTls(store, asked), runtime, log);
    }
    const transport = links?.transport ?? tcpTransport;
    const found =
      asked.role === "client"
        ? { partitions: await partitionsOf(asked.platform, coordination, startup) }
        : await openHosts(asked, coordination, startup);
    const isUnnamed = asked.role === "member" && options.node === undefined;
    const node = isUnnamed
      ? await unnamedMemberId({ config: asked, coordination, runtime, startup })
      : asked.node;
    const config = { ...asked, ...found, node };
    return {
      config,
      about: { ...thisRelease, process: processId(), system: systemId(), ...(isWorker && { isWorker }) },
      coordination,
      runtime,
      transport,
      fileWarnings: () => links?.warnings() ?? [],
      log,
      startup,
      release,
    };
  } catch (error) {
    await release();
    throw error;
  }
}

export function natsSettingsOf(options: MemberOptions): StoreOptions["nats"] {
  return {
    files: options.natsFiles,
    domain: options.natsDomain,
    inboxPrefix: options.natsInboxPrefix,
    tlsFirst: parseBoolean(options.natsTlsFirst),
  };
}

async function linksOf(options: MemberOptions, peerTls: PeerTls, runtime: Runtime, log: Log): Promise<Links> {
  const { tlsFiles, secretFile = "" } = options;
  const certificates = tlsFiles && (await openCertificates(tlsFiles, runtime, log));
  return openLinks({ peerTls, certificates, secretFile, runtime, log });
}

/** Opens the bucket with the cluster's shared state, creating it if necessary. */
export function ringBucketOf(
  clusterName: string,
  coordination: Coordination,
  startup: Startup,
): Promise<Bucket> {
  return startup.until(coordination.name, () => coordination.openBucket(`${clusterName}-ring`));
}

/** Reads the cluster's partition count, so that a client needn't configure it. Waits until the cluster exists. */
export async function partitionsOf(
  clusterName: string,
  coordination: Coordination,
  startup: Startup,
): Promise<number> {
  const bucket = await ringBucketOf(clusterName, coordination, startup);
  return (await startup.until("a member", () => readSettings(bucket, clusterName))).partitions;
}

/** Chooses the advertised and bind addresses as a step of `startup`. Throws as {@link chooseHosts}. */
export function openHosts(given: Hosts, coordination: Coordination, startup: Startup): Promise<Hosts> {
  const route = coordination.route?.bind(coordination);
  const chosen = chooseHosts(
    given,
    () => coordination.localHost(),
    networkInterfaces(),
    route && (() => startup.until(coordination.name, route)),
  );
  return startup.within(`the local address of the connection to ${coordination.name}`, chosen);
}
