/** The identity file records which node and cluster a data folder belongs to. */

import { counted } from "../base/counted.ts";
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import type { Disk } from "./disk.ts";
import { journalFolder } from "./journal-reader.ts";
import { StateFiles } from "./state-files.ts";

/** The format version of all files in the folder. A later release may raise it. */
const format = 1;
/** Kept at a join, because an older partition map, restored from another node's disk, knows this disk by an earlier start. */
const bootsKept = 16;

/** The node and cluster that a data folder is permanently bound to. */
export interface DiskOwner {
  readonly node: string;
  readonly platform: string;
  readonly partitions: number;
}

interface Content extends DiskOwner {
  readonly format: number;
  /** 128 random bits, in hex. */
  readonly disk: string;
  /**
   * The hex boot IDs of recent starts, going back at least to the last one that joined the cluster. An older
   * image of this disk lacks the ID that the cluster knows it by, however often that image is started.
   */
  readonly boots: readonly string[];
  /** See {@link Identity.joined}. */
  readonly cluster?: unknown;
}

export class Identity {
  /** The boot ID of the current start, in hex. */
  readonly boot: string;
  readonly #files: StateFiles;
  #content: Content;

  private constructor(files: StateFiles, content: Content, boot: string) {
    this.#files = files;
    this.#content = content;
    this.boot = boot;
  }

  /** {@link boots}, without changing the folder; empty if it is new. Throws as {@link open}. */
  static async readBoots(disk: Disk, owner: DiskOwner): Promise<readonly string[]> {
    return (await read(new StateFiles(disk), owner))?.boots ?? [];
  }

  /** Durably adds the boot ID. Throws DATA_DIR_FOREIGN, DATA_DIR_TOO_NEW or DATA_CORRUPT. */
  static async open(files: StateFiles, runtime: Runtime, owner: DiskOwner, boot: string): Promise<Identity> {
    const { disk } = files;
    const found = await read(files, owner);
    if (found === undefined && (await disk.list(journalFolder)).length > 0) {
      throw new RingcacheError(
        "DATA_CORRUPT",
        `${disk.location} has a journal, but no identity.state: restore that file, or use an empty folder.`,
      );
    }
    await files.convert();
    const { node, platform, partitions } = owner;
    const made = {
      format,
      disk: runtime.randomBytes(16).toString("hex"),
      boots: [],
      node,
      platform,
      partitions,
    };
    const identity = new Identity(files, found ?? made, boot);
    await identity.#change({ node, boots: [...identity.#content.boots, boot] });
    return identity;
  }

  get disk(): string {
    return this.#content.disk;
  }

  /** The number that identifies this disk's frames: see `frames.ts`. */
  get mark(): number {
    return Number.parseInt(this.disk.slice(0, 8), 16);
  }

  get boots(): readonly string[] {
    return this.#content.boots;
  }

  /** The description saved by the last {@link joined}; undefined if the node never joined. */
  get cluster(): unknown {
    return this.#content.cluster;
  }

  /** Records that this start has joined the cluster. `cluster` is a JSON description for later starts. */
  joined(cluster: unknown): Promise<void> {
    return this.#change({ boots: this.boots.slice(-bootsKept), cluster });
  }

  addBoot(boot: string): Promise<void> {
    return this.#change({ boots: [...this.boots, boot] });
  }

  async #change(changes: Partial<Content>): Promise<void> {
    const content = { ...this.#content, ...changes };
    await this.#files.write("identity", content);
    this.#content = content;
  }
}

/** The default id becomes final only with the first join, which may find it taken. */
function isProvisional({ node, cluster }: Content): boolean {
  return node === defaultNodeConfig.node && cluster === undefined;
}

/** The node id that the folder is bound to, if any. Throws DATA_CORRUPT. */
export async function storedNodeOf(disk: Disk): Promise<string | undefined> {
  const found = (await new StateFiles(disk).read("identity")) as Content | undefined;
  return found === undefined || isProvisional(found) ? undefined : found.node;
}

async function read(files: StateFiles, owner: DiskOwner): Promise<Content | undefined> {
  const found = (await files.read("identity")) as Content | undefined;
  if (found !== undefined) check(files.disk, found, owner);
  return found;
}

function check({ location }: Disk, found: Content, owner: DiskOwner): void {
  if (found.format > format) {
    throw new RingcacheError(
      "DATA_DIR_TOO_NEW",
      `${location} was written by a later release of ringcache. Run that release, or use another folder.`,
    );
  }
  const isOwn = found.node === owner.node || isProvisional(found);
  if (!isOwn || found.platform !== owner.platform) {
    const theirs = `node ${found.node} of cluster ${found.platform} with ${counted(found.partitions, "partition")}`;
    const remedy = isOwn
      ? `Start it with --platform ${found.platform}, or use another folder.`
      : "Give each node a folder of its own.";
    throw new RingcacheError(
      "DATA_DIR_FOREIGN",
      `${location} belongs to ${theirs}; this is node ${owner.node} of cluster ${owner.platform} with ${owner.partitions}. ${remedy}`,
    );
  }
  if (found.partitions === owner.partitions) return;
  throw new RingcacheError(
    "DATA_DIR_FOREIGN",
    `${location} was written with --partitions ${found.partitions}, but this node has --partitions ${owner.partitions}. Start it with --partitions ${found.partitions}. To change the count, restore a backup into a new cluster: see "Changing the partition count" in the manual.`,
  );
}
