/** Builds a node's persistence settings from the command line options. */
import { join, resolve } from "node:path";
import { messageOf } from "../../base/errors.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import type { DataOptions } from "../../node/persistence/persistence.ts";
import { readSavedState } from "../../node/persistence/saved-state.ts";
import { isHeldBy, livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import type { Log } from "../../telemetry/log.ts";
import { CommandError } from "../args/command-error.ts";
import type { Values } from "../args/options.ts";

/**
 * Returns undefined without --data. `subfolder` is this node's own folder if several nodes share --data.
 * `stop` is called if the disk fails, unless --disk-error is go-on. For `loading`, see {@link DataOptions}.
 */
export function dataOf(
  values: Values,
  subfolder: string,
  log: Log,
  loading: NonNullable<DataOptions["loading"]>,
  stop?: () => void,
): DataOptions | undefined {
  if (values.data === "") return undefined;
  const keepsServing = stop === undefined || values["disk-error"] === "go-on";
  const failed = (error: unknown): void => {
    const what = keepsServing ? "this node keeps serving from memory" : "this node is draining and will exit";
    log.error({ event: "disk-failed", error: messageOf(error) }, `the disk is no longer writable: ${what}`);
    if (!keepsServing) stop();
  };
  return {
    disk: diskOf(values, subfolder),
    fsync: values.fsync,
    atticBytesMax: values["attic-max"],
    atticFull: values["attic-full"],
    timeoutMs: values["disk-timeout"],
    loading,
    failed,
  };
}

function diskOf(values: Values, subfolder: string): NodeDisk {
  return new NodeDisk(join(resolve(values.data), subfolder));
}

/**
 * The `ringcache dev` nodes that have a saved partition map. Throws if they are too few to serve all of the
 * cluster's data.
 */
export async function returningNodes(values: Values, nodes: readonly string[]): Promise<Set<string>> {
  const returning = new Set<string>();
  if (values.data === "") return returning;
  let newest: PartitionMap | undefined;
  for (const node of nodes) {
    const { map } = await readSavedState(diskOf(values, node), { ...values, node });
    if (map === undefined) continue;
    returning.add(node);
    if (map.epoch > (newest?.epoch ?? 0)) newest = map;
  }
  if (newest === undefined) return returning;
  const started = new Set(nodes);
  const members = livingMembers(newest);
  const missing = members.filter(({ id }) => !started.has(id)).map(({ id }) => id);
  // Restoring the map takes a majority of its members, or exactly half including the oldest.
  const surplus = members.length - 2 * missing.length;
  const hasQuorum = surplus > 0 || (surplus === 0 && started.has(members[0]?.id ?? ""));
  if (
    missing.length === 0 ||
    (hasQuorum && newest.assignments.every((assignment) => isHeldBy(assignment, started)))
  )
    return returning;
  throw new CommandError(
    `The cluster in ${values.data} also needs ${missing.join(", ")}. Raise --nodes; to shrink the cluster, run \`ringcache drain\` on those nodes first.`,
    1,
  );
}
