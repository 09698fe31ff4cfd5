/**
 * The immutable settings chosen when a cluster is created. They are kept in the ring bucket, so reading them
 * requires access to the coordination store.
 */

import { counted } from "../../base/counted.ts";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Bucket, Change, Watch, WriteResult } from "../../coordination/coordination.ts";
import type { Log } from "../../telemetry/log.ts";

export const settingsKey = "settings";
const secretSizeBytes = 32;
const secretPattern = /^[0-9a-f]{64}$/;
const formatVersion = 1;

export interface Settings {
  readonly partitions: number;
  /** The cluster secret, which authenticates every peer link. */
  readonly secret: Buffer;
}

/**
 * Returns undefined if the cluster doesn't exist yet. Without `partitions`, any count is accepted. Throws as
 * {@link agreeOnSettings}.
 */
export async function readSettings(
  bucket: Bucket,
  clusterName: string,
  partitions?: number,
): Promise<Settings | undefined> {
  const entry = await bucket.get(settingsKey);
  return entry && check(entry.value, clusterName, partitions);
}

/**
 * Reads the cluster's settings, or creates them. Returns undefined if another node is creating them, so retry. Throws
 * PARTITIONS_MISMATCH and store errors; after the latter, the next call shows whether the settings were stored.
 */
export async function agreeOnSettings(
  bucket: Bucket,
  runtime: Runtime,
  clusterName: string,
  partitions: number,
): Promise<Settings | undefined> {
  const found = await readSettings(bucket, clusterName, partitions);
  if (found !== undefined) return found;
  const settings = { partitions, secret: runtime.randomBytes(secretSizeBytes) };
  return (await bucket.create(settingsKey, encode(settings))).written ? settings : undefined;
}

/** Stores a new secret, and keeps the partition count. Throws as {@link agreeOnSettings}. */
export async function replaceSecret(
  bucket: Bucket,
  runtime: Runtime,
  clusterName: string,
): Promise<WriteResult> {
  const entry = await bucket.get(settingsKey);
  if (entry === undefined) return { written: false };
  const settings = { ...check(entry.value, clusterName), secret: runtime.randomBytes(secretSizeBytes) };
  return await bucket.update(settingsKey, encode(settings), entry.revision);
}

/**
 * Restores the settings to a bucket that has lost them. Overwrites an unreadable value, and settings created
 * by a node that started on the empty store. Returns false if it must be retried.
 */
export async function restoreSettings(bucket: Bucket, settings: Settings, log: Log): Promise<boolean> {
  try {
    if ((await bucket.create(settingsKey, encode(settings))).written) return true;
    const entry = await bucket.get(settingsKey);
    if (entry === undefined) return false;
    if (sameSettings(entry.value, settings)) return true;
    const { written } = await bucket.update(settingsKey, encode(settings), entry.revision);
    const why = isReadable(entry.value)
      ? "a node started while the coordination store was empty and created a new cluster"
      : "the settings in the coordination store were unreadable";
    if (written) log.error({ event: "settings-overwritten" }, `${why}: restored this cluster's settings`);
    return written;
  } catch (error) {
    log.debug(
      { event: "restore-unanswered", error: messageOf(error) },
      "the coordination store did not confirm restoring the settings",
    );
    return false;
  }
}

export interface SettingsListener {
  /**
   * The settings were replaced: this node started on an empty store, and the original cluster has restored
   * its own. Not called on a node that saw the loss, because it belongs to the original cluster.
   */
  changed(settings: Settings): void;
  /** The settings were deleted or overwritten with an unreadable value. See {@link restoreSettings}. */
  corrupted(): void;
}

export function followSettings(
  bucket: Bucket,
  settings: Settings,
  log: Log,
  { changed, corrupted }: SettingsListener,
): Watch {
  let hasSeenLoss = false;
  let known = settings;
  return bucket.watch({
    change: ({ key, value }: Change) => {
      if (key !== settingsKey) return;
      if (value === undefined || !isReadable(value)) {
        corrupted();
        return;
      }
      if (hasSeenLoss || sameSettings(value, known)) return;
      try {
        known = check(value, bucket.name, settings.partitions);
        changed(known);
      } catch (error) {
        log.error(
          { event: "settings-refused", error: messageOf(error) },
          "the cluster's settings differ from this node's: restart this node",
        );
      }
    },
    lost: () => {
      hasSeenLoss = true;
    },
  });
}

function encode({ partitions, secret }: Settings): Uint8Array {
  return Buffer.from(JSON.stringify({ version: formatVersion, partitions, secret: secret.toString("hex") }));
}

function sameSettings(value: Uint8Array, settings: Settings): boolean {
  return Buffer.from(value).equals(encode(settings));
}

interface StoredSettings {
  readonly version: number;
  readonly partitions: number;
  readonly secret: string;
}

/** Throws if the value is malformed. For another format version, only `version` is validated. */
function decode(value: Uint8Array): StoredSettings {
  const found = JSON.parse(Buffer.from(value).toString("utf8")) as StoredSettings;
  const isCurrentFormat = found.version === formatVersion;
  const isWhole = Number.isInteger(found.partitions) && secretPattern.test(found.secret);
  if (!Number.isInteger(found.version) || (isCurrentFormat && !isWhole))
    throw new Error("invalid settings record");
  return found;
}

function isReadable(value: Uint8Array): boolean {
  try {
    decode(value);
    return true;
  } catch {
    return false;
  }
}

function check(value: Uint8Array, clusterName: string, partitions?: number): Settings {
  let found: StoredSettings;
  try {
    found = decode(value);
  } catch (error) {
    const message = `the settings of cluster "${clusterName}" can't be read: another application uses its bucket, so choose another --platform`;
    throw new RingcacheError("COORDINATION_REFUSED", message, { cause: error });
  }
  if (found.version !== formatVersion) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `cluster "${clusterName}" was created by another version of ringcache (format ${found.version}, this is ${formatVersion})`,
    );
  }
  if (partitions !== undefined && found.partitions !== partitions) {
    throw new RingcacheError(
      "PARTITIONS_MISMATCH",
      `cluster "${clusterName}" has ${counted(found.partitions, "partition")}, this node was started with ${partitions}: start it with --partitions ${found.partitions}`,
    );
  }
  return { partitions: found.partitions, secret: Buffer.from(found.secret, "hex") };
}
