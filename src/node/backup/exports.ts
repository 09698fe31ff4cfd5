/** Serves exports of the partitions that this node owns, and forwards requests for other partitions to their owners. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Partitions } from "../partition/partitions.ts";
import { type Chunk, encodeChunk } from "./chunk.ts";
import { PartitionExport } from "./partition-export.ts";

const method = "cache.export";
/** Limited because each export tracks the writes to its partition. */
const exportsMax = 16;
/** An export is abandoned if no chunk is requested for this long. */
const idleMs = 30_000;
const idBytes = 12;

/** `id` comes from the previous chunk. Without it, a new export starts. */
interface ExportRequest {
  readonly partition: number;
  readonly id?: string;
}

interface ActiveExport {
  readonly read: PartitionExport;
  timer: Timer;
}

export class Exports {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #partitions: Partitions;
  readonly #active = new Map<string, ActiveExport>();

  constructor(ring: Ring, runtime: Runtime, partitions: Partitions) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#partitions = partitions;
    ring.handle<ExportRequest, Buffer>(method, async (request) => encodeChunk(await this.#next(request)));
  }

  /**
   * Fetches the next chunk from the partition's owner, encoded by {@link encodeChunk}. Throws NOT_READY and
   * the errors of `Ring.call`.
   */
  async read(partition: number, id: string | undefined): Promise<Buffer> {
    const owner = this.#ring.nodeForPartition(partition);
    if (owner === "")
      throw new RingcacheError("NOT_READY", `Partition ${partition} has no owner at the moment.`);
    return await this.#ring.call<Buffer>(owner, method, { partition, id });
  }

  async #next({ partition, id }: ExportRequest): Promise<Chunk> {
    if (id !== undefined) return await this.#continueExport(id);
    const owned = this.#partitions.find(partition);
    if (owned === undefined || !this.#ring.serves(partition)) return failed("its owner has changed");
    if (this.#active.size >= exportsMax) return failed(`its owner is already running ${exportsMax} exports`);
    const begun = this.#runtime.randomBytes(idBytes).toString("hex");
    this.#active.set(begun, { read: new PartitionExport(owned), timer: this.#startIdleTimer(begun) });
    const { config, map } = this.#ring;
    const nowMs = this.#runtime.wallMs() + owned.data.clockOffsetMs;
    const begin = { platform: config.platform, partitions: map.assignments.length, nowMs };
    return { ...(await this.#continueExport(begun)), begin };
  }

  async #continueExport(id: string): Promise<Chunk> {
    const found = this.#active.get(id);
    if (found === undefined) return failed("its owner has changed, or the export was idle for too long");
    found.timer.cancel();
    const { read } = found;
    const { owned } = read;
    if (read.failure === "" && this.#ring.serves(owned.partition)) {
      const chunk = { id, ...read.next() };
      const { end } = chunk;
      if (end === undefined) {
        found.timer = this.#startIdleTimer(id);
        return chunk;
      }
      this.#end(id);
      // An uncommitted write could still be rolled back.
      if (await owned.until(() => owned.committedLsn >= end.lsn)) return chunk;
    }
    this.#end(id);
    return failed(read.failure || "its owner has changed");
  }

  #startIdleTimer(id: string): Timer {
    return this.#runtime.after(idleMs, () => this.#end(id));
  }

  #end(id: string): void {
    const found = this.#active.get(id);
    if (found === undefined) return;
    found.timer.cancel();
    this.#active.delete(id);
    found.read.owned.unfollow(found.read);
  }
}

function failed(why: string): Chunk {
  return { id: "", kind: "failed", bytes: Buffer.from(why) };
}
