/** The options of the library's node, and their validation. */
import { resolve } from "node:path";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { machineMemoryBytes } from "../../base/machine.ts";
import { bounds } from "../../config/bounds.ts";
import {
  type AtticPolicy,
  atticPolicies,
  type EvictionPolicy,
  type Fsync,
  fsyncPolicies,
  type MembersLostPolicy,
  membersLostPolicies,
  type NodeConfig,
  type Role,
} from "../../config/config.ts";
import { described, requireBoolean, requireChoice, requireOptions } from "../../config/options.ts";
import { resolveFolder } from "../../config/project-path.ts";
import { type NearConsistency, nearConsistencies } from "../../config/release.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import { parseChoice } from "../../input/choice.ts";
import { parseSizeBytes } from "../../input/size.ts";
import type { DataOptions } from "../../node/persistence/persistence.ts";
import {
  checkedHooks,
  configOf,
  Embedded,
  type MemberOptions,
  memberOptionNames,
  type StorageConfig,
  storeOf,
} from "../../ring/member-options.ts";
import { checkStoreAddress } from "../../ring/open-coordination.ts";
import type { OwnReason, ReleaseReason, WhenHookFails } from "../../ring/ownership/hook-types.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import type { CacheHookContext } from "./hook-cache.ts";

export interface CacheDataOptions {
  /**
   * Data folder, created if it doesn't exist. The processes of `sharedCache` can share it unless they set `node`.
   * Otherwise only one node can use the folder.
   */
  readonly dir: string;
  /** When writes are synced to disk: before acknowledgement, once a second (the default), or when the OS decides. */
  readonly fsync?: Fsync;
  /** Size limit of the folder's attic, at least 32 MiB. Default: `"auto"`, twice `maxMemory`, at least 1 GiB. */
  readonly atticMax?: number | string;
  /**
   * When the attic is full: throw `ATTIC_FULL` at startup (the default), or delete the replicas that would be moved to
   * the attic.
   */
  readonly atticFull?: AtticPolicy;
}

export interface NearOptions {
  /** Near-cache memory limit, in bytes or as a size such as `"64mb"`. At least 1 MiB. */
  readonly maxMemory: number | string;
  /**
   * With false, each caller gets its own object. With true, callers share one deeply frozen object, which saves
   * decoding. Default: false.
   */
  readonly frozen?: boolean;
  /**
   * With `"linearizable"` (the default), no read returns an old value once any caller has seen the new one. With
   * `"eventual"`, writes don't wait for invalidations, and a value may be outdated for one message delay, at most 500
   * ms.
   */
  readonly consistency?: NearConsistency;
}

/** The options that configure a cache's node. */
export interface NodeOptions<V = unknown> extends MemberOptions {
  /**
   * Memory limit for this node's entries, including replicas: bytes, a size such as `"512mb"`, or a percentage of
   * machine or container memory such as `"10%"`. At least 4 MiB. Default: 10%, at most 256 MiB.
   */
  readonly maxMemory?: number | string;
  /**
   * Memory limit for queued operations and network buffers, in the format of `maxMemory`. At least 32 MiB. Default:
   * `"auto"`, a quarter of `maxMemory`, at least 64 MiB.
   */
  readonly maxBuffers?: number | string;
  /**
   * Enables a near cache, which keeps values read by this process until their owners invalidate them. Default:
   * disabled, except with `sharedCache`.
   */
  readonly near?: false | NearOptions;
  /** Eviction policy at `maxMemory`; see {@link EvictionPolicy}. Must match on all nodes. Default: `"s3-fifo"`. */
  readonly eviction?: EvictionPolicy;
  /**
   * Glob patterns of keys that are never evicted, like `--no-evict` of a server. Default: the patterns of the running
   * members.
   */
  readonly noEvict?: readonly string[];
  /**
   * When all holders of a partition vanish and none has `data`: restart it empty within about two minutes (the
   * default), or wait for an operator. If any member has `"wait"`, the whole cluster waits.
   */
  readonly membersLost?: MembersLostPolicy;
  /** Persists entries on disk, so that they survive a restart of this process or the cluster. Default: memory only. */
  readonly data?: CacheDataOptions;
  /**
   * Called with newly owned partitions before they are served. If `reason` is `"empty"`, it can load their entries through
   * the `cache` of its context.
   */
  onOwn?(partitions: number[], context: CacheHookContext<OwnReason, V>): unknown;
  /**
   * Called with partitions that this process gives up, and can read their entries through the `cache` of its context. The
   * new owner's `onOwn` starts after it has finished, unless its `reason` is `"lost"`.
   */
  onRelease?(partitions: number[], context: CacheHookContext<ReleaseReason, V>): unknown;
  /**
   * With `"retry"` (the default), a failed `onOwn` is repeated and a failed `onRelease` cancels the move. With `"continue"`,
   * a hook that throws counts as finished.
   */
  readonly whenHookFails?: WhenHookFails;
}

export const nodeOptionNames: readonly string[] = [
  ...memberOptionNames,
  "maxMemory",
  "maxBuffers",
  "eviction",
  "noEvict",
  "membersLost",
  "data",
  "near",
];

/** The options that configure the node of `sharedCache` or an adapter. */
export interface SharedNodeOptions extends NodeOptions {
  /**
   * Serves the cluster to this process's Redis clients, on a loopback port with a random password. See
   * `cache.redisUrl()`. Default: false.
   */
  readonly redis?: boolean;
}

export const sharedNodeOptionNames: readonly string[] = [...nodeOptionNames, "redis"];

const { bytesMin } = bounds;
const embeddedShare = 1 / 10;
const nearBytesMin = 1024 * 1024;
/** The default memory limit is low, because the cache shares the process with the application. */
const embeddedBytesMax = 256 * 1024 * 1024;

export function storageConfigOf(options: NodeOptions): Partial<StorageConfig> {
  const { maxMemory, maxBuffers, eviction, noEvict, membersLost, role } = options;
  const preset = Math.min(machineMemoryBytes() * embeddedShare, embeddedBytesMax);
  return {
    maxMemoryBytes:
      maxMemory === undefined
        ? Math.max(Math.floor(preset), bytesMin.maxMemory)
        : requireSize("maxMemory", maxMemory, bytesMin.maxMemory),
    maxBuffersBytes: sizeOrAuto("maxBuffers", maxBuffers, bytesMin.maxBuffers),
    ...(membersLost !== undefined && {
      membersLost: requireChoice(membersLost, membersLostPolicies, "membersLost"),
    }),
    ...(eviction !== undefined && { eviction }),
    ...(noEvict !== undefined && role !== "client" && { noEvict: patternsOf(noEvict) }),
  };
}

function patternsOf(given: readonly string[]): readonly string[] {
  const { patternsMax, patternBytesMax } = bounds.noEvict;
  const isPattern = (item: unknown): boolean =>
    typeof item === "string" && item !== "" && Buffer.byteLength(item) <= patternBytesMax;
  if (Array.isArray(given) && new Set(given).size <= patternsMax && given.every(isPattern))
    return [...new Set(given)];
  throw new RingcacheError(
    "OPTION_INVALID",
    `noEvict must be an array of up to ${patternsMax} glob patterns of 1 to ${patternBytesMax} bytes, not ${described(given)}`,
  );
}

function checkedData(data: CacheDataOptions, role: Role | undefined): CacheDataOptions {
  if (role === "client") {
    throw new RingcacheError("OPTION_INVALID", "a client stores no entries: remove the data option");
  }
  requireOptions(data, ["dir", "fsync", "atticMax", "atticFull"], "data", '{ dir: "/var/lib/cache" }');
  const { dir, fsync = "everysec", atticFull = "refuse" } = data;
  if (typeof dir !== "string" || dir === "") {
    throw new RingcacheError(
      "OPTION_INVALID",
      `data.dir must be the path of a folder, not ${described(dir)}`,
    );
  }
  return {
    ...data,
    dir: resolveFolder(dir, "data.dir"),
    fsync: requireChoice(fsync, fsyncPolicies, "data.fsync"),
    atticFull: requireChoice(atticFull, atticPolicies, "data.atticFull"),
  };
}

/** A disk failure is only logged, so that the application keeps running. */
export function dataOptionsOf(
  { dir, fsync = "everysec", atticMax, atticFull }: CacheDataOptions,
  log: Log,
): DataOptions {
  const failed = (error: unknown): void => {
    const message = "the disk is no longer writable: this node keeps serving from memory";
    log.error({ event: "disk-failed", error: messageOf(error) }, message);
  };
  const atticBytesMax = sizeOrAuto("data.atticMax", atticMax, bytesMin.atticMax);
  return { disk: new NodeDisk(resolve(dir)), fsync, atticBytesMax, atticFull, failed };
}

/** Throws OPTION_INVALID. */
export function nearConfigOf(
  near: false | NearOptions = false,
): { sizeBytesMax: number; frozen: boolean; consistency: NearConsistency } | undefined {
  if (near === false) return undefined;
  requireOptions(near, ["maxMemory", "frozen", "consistency"], "near", '{ maxMemory: "64mb" }');
  const { maxMemory, frozen = false, consistency = "linearizable" } = near;
  requireBoolean(frozen, "near.frozen");
  return {
    frozen,
    sizeBytesMax: requireSize("near.maxMemory", maxMemory, nearBytesMin),
    consistency: requireChoice(consistency, nearConsistencies, "near.consistency"),
  };
}

/** Returns 0 for a size that the node derives from `maxMemory`. */
function sizeOrAuto(name: string, given: number | string | undefined, bytesMin: number): number {
  return given === undefined || parseChoice(given, ["auto"]) === "auto"
    ? 0
    : requireSize(name, given, bytesMin);
}

export function requireSize(name: string, given: number | string, bytesMin: number): number {
  const bytes = typeof given === "string" ? parseSizeBytes(given) : given;
  if (Number.isSafeInteger(bytes) && bytes >= bytesMin) return bytes;
  throw new RingcacheError(
    "OPTION_INVALID",
    `${name} must be a whole number of bytes or a size such as "512mb" or "10%", at least ${bytesMin / 1024 ** 2} MiB, not ${described(given)}`,
  );
}

/** Returns the options with their choices spelled as the node expects them. Throws OPTION_INVALID. */
export function checkedNodeOptions<T extends NodeOptions>(given: T): T {
  const options = checkedHooks(given);
  const { data, role } = options;
  return data === undefined ? options : { ...options, data: checkedData(data, role) };
}

/** Runs all checks that need no I/O, so that OPTION_INVALID is thrown at once and not in the background. */
export function checkedConfigOf(options: NodeOptions): NodeConfig {
  const config = configOf(options, storageConfigOf(options));
  nearConfigOf(options.near);
  if (options.data !== undefined) dataOptionsOf(options.data, silentLog);
  const store = storeOf(options);
  if (!(store instanceof Embedded)) checkStoreAddress(store);
  return config;
}

/** Whether the node's entries may outlive this process. */
export function outlivesProcess(options: NodeOptions): boolean {
  return !(storeOf(options) instanceof Embedded) || options.data !== undefined;
}
