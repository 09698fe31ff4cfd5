/** Starts the library's node on this thread. */

import { resolve } from "node:path";
import { systemRuntime } from "../../base/runtime.ts";
import type { CredentialSource } from "../../coordination/postgres/credentials.ts";
import { storedNodeOf } from "../../disk/identity.ts";
import type { Lock } from "../../disk/lock.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import { CacheNode } from "../../node/node.ts";
import type { CacheNodeOptions } from "../../node/node-options.ts";
import type { Transport } from "../../peers/transport.ts";
import { type OpenMembership, startMembership } from "../../ring/join.ts";
import { loggerOf } from "../../ring/member-options.ts";
import { startWithFreeId } from "../../ring/node-id.ts";
import type { JoinHistory } from "../../ring/succession/candidacy.ts";
import { Namespaces } from "../../telemetry/metrics/namespaces.ts";
import { findSpans } from "../../telemetry/tracing.ts";
import type { JoinAttempt } from "./background-join.ts";
import type { StartedNode, UnstartedNode } from "./direct-node.ts";
import { nodeHooksOf } from "./hook-cache.ts";
import {
  checkedConfigOf,
  dataOptionsOf,
  type NodeOptions,
  nearConfigOf,
  storageConfigOf,
} from "./node-options.ts";

/** Extra options for a node on its own thread. The near cache and the tracer stay on the application's thread. */
export type ThreadSetup = Pick<
  CacheNodeOptions,
  "near" | "spans" | "budget" | "scripts" | "isSuccessorStarting"
>;

export interface StartSetup {
  readonly namespaces?: Namespaces;
  readonly attempt?: JoinAttempt;
  readonly joinHistory?: JoinHistory;
  readonly thread?: ThreadSetup;
  /** Replaces the transport that the options select. */
  readonly transport?: Transport;
  readonly credentials?: CredentialSource | undefined;
  /** See `MembershipSetup`. */
  readonly isWorker?: boolean;
}

/** Prepares a node that joins in the background. Throws OPTION_INVALID. */
export function unstartedNode(
  options: NodeOptions,
  setup: StartSetup = {},
  startOnce = startNode,
): UnstartedNode {
  const { requestDeadlineMs, startTimeoutMs } = checkedConfigOf(options);
  const namespaces = new Namespaces();
  const joinHistory: JoinHistory = {};
  const start = (attempt: JoinAttempt): Promise<StartedNode> =>
    startOnce(options, { ...setup, namespaces, attempt, joinHistory });
  return {
    runtime: systemRuntime,
    log: loggerOf(options),
    requestDeadlineMs,
    startTimeoutMs,
    namespaces,
    start,
  };
}

/** Resolves when the node has joined. For its errors, see `createCache`. */
export async function startNode(options: NodeOptions, setup: StartSetup = {}): Promise<StartedNode> {
  // Validate first, so that an invalid option fails without waiting for the coordination store.
  nearConfigOf(options.near);
  const node = options.node ?? (options.data && (await nodeOfFolder(options.data.dir)));
  const named = node === undefined ? options : { ...options, node };
  return await startWithFreeId(named, (attempt) =>
    withMembership(attempt, setup, (membership) => startOn(membership, attempt, setup)),
  );
}

function nodeOfFolder(dir: string): Promise<string | undefined> {
  // An unusable folder is reported when the node opens it.
  return storedNodeOf(new NodeDisk(resolve(dir))).catch(() => undefined);
}

/** Like `startMembership`, and reports progress to the attempt. */
export async function withMembership(
  options: NodeOptions,
  { attempt, credentials, isWorker }: StartSetup,
  start: (membership: OpenMembership) => Promise<StartedNode>,
): Promise<StartedNode> {
  const observed = (membership: OpenMembership): Promise<StartedNode> => {
    if (attempt === undefined) return start(membership);
    const { coordination, startup } = membership;
    // From here on the node waits for its disk or for the other members, which may be slow but hold the data.
    attempt.isProgressing = () => coordination.status === "connected" && !startup.isStoreFailing;
    attempt.refusal = () => membership.reword(startup.refusal());
    return start(membership).catch((error: unknown) => {
      attempt.isClusterAtFault = options.role !== "client" && attempt.isProgressing();
      throw error;
    });
  };
  return await startMembership(options, observed, storageConfigOf(options), {
    signal: attempt?.signal,
    credentials,
    // Only the flag has `credentials`, and only if the store is its application's database.
    sparesStandbys: credentials !== undefined && options.role !== "client" && options.data === undefined,
    isWorker,
  });
}

/** Starts the node on an open membership. `lock` is the data folder's lock, if the caller has already taken it. */
export async function startOn(
  membership: OpenMembership,
  options: NodeOptions,
  { namespaces, joinHistory, thread, transport }: StartSetup,
  lock?: Lock,
): Promise<StartedNode> {
  const near = nearConfigOf(options.near);
  const spans = thread === undefined ? await findSpans(membership.log) : undefined;
  const node = await CacheNode.start({
    ...membership,
    joinHistory,
    ...(thread === undefined ? { spans, near: near?.consistency } : { ...thread, isThread: true }),
    data: options.data && { ...dataOptionsOf(options.data, membership.log), lock },
    ...(transport && { transport }),
    ...(namespaces && { namespaces }),
    ...nodeHooksOf(options),
  });
  if (thread === undefined) node.ring.saveBeforeExit();
  return {
    node,
    spans,
    nearBytesMax: near?.sizeBytesMax,
    isNearFrozen: near?.frozen,
    isNearEventual: near?.consistency === "eventual",
    ...membership,
  };
}
