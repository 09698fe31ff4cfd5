/**
 * Coordination through a shared folder, for the processes of one machine. It needs no server process and
 * takes no locks.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type {
  Bucket,
  BucketOptions,
  Coordination,
  CoordinationStatus,
  Presence,
  StoreEndpoint,
} from "../coordination.ts";
import { requireBucketName } from "../names.ts";
import { FolderBucket } from "./bucket.ts";
import { type Origin, ownOrigin } from "./origin.ts";
import { LocalPresence } from "./presence.ts";
import { Root } from "./root.ts";

export interface FolderOptions {
  /** Absolute. Created if it doesn't exist. */
  readonly path: string;
  readonly runtime: Runtime;
  readonly log: Log;
  /** See {@link Coordination.isTemporary}. */
  readonly isTemporary?: boolean;
  /** Default: this process's origin. */
  readonly origin?: Origin;
}

export class FolderCoordination implements Coordination {
  readonly name = "the coordination folder";
  readonly location: string;
  readonly isTemporary: boolean;
  readonly watchFailure = "";
  readonly endpoint: StoreEndpoint = { server: "folder", isOnly: true, isLocal: true };
  readonly #options: FolderOptions;
  readonly #root: Root;
  readonly #origin: Origin;
  readonly #presence: LocalPresence;
  readonly #buckets: FolderBucket[] = [];
  /** The names of the buckets whose last read failed. */
  readonly #unreadable = new Set<string>();
  readonly #listeners = new Set<(status: CoordinationStatus) => void>();
  readonly #releaseProcess: (() => void) | undefined;
  #status: CoordinationStatus = "connected";

  /**
   * Throws COORDINATION_REFUSED if the folder is unsuitable, and COORDINATION_UNAVAILABLE if the failure may
   * be transient.
   */
  constructor(options: FolderOptions) {
    const { path, runtime, origin = ownOrigin() } = options;
    this.location = path;
    this.isTemporary = options.isTemporary ?? false;
    this.#options = options;
    this.#origin = origin;
    this.#root = new Root(path, runtime);
    try {
      this.#root.prepare();
      this.#root.probe();
    } catch (error) {
      throw this.#root.translate(error);
    }
    this.#presence = new LocalPresence(runtime);
    // Keep the process alive, as the socket to any other store does.
    this.#releaseProcess = runtime.keepAlive?.();
  }

  get status(): CoordinationStatus {
    return this.#status;
  }

  async openBucket(name: string, options: BucketOptions = {}): Promise<Bucket> {
    if (this.#status === "closed") throw closedError();
    requireBucketName(name);
    const { log, runtime } = this.#options;
    try {
      const bucket = new FolderBucket({
        ...options,
        name,
        log,
        runtime,
        root: this.#root,
        origin: this.#origin,
        reportRead: (error) => this.#noteRead(name, error),
      });
      this.#buckets.push(bucket);
      await bucket.waitForForeignLeases();
      return bucket;
    } catch (error) {
      throw this.#root.translate(error);
    }
  }

  answerAs(name: string): () => void {
    return this.#presence.registerPresence(name);
  }

  seek(name: string, timeoutMs: number): Promise<Presence> {
    return this.#presence.probePresence(name, timeoutMs);
  }

  async localHost(): Promise<string> {
    return "127.0.0.1";
  }

  onStatus(listener: (status: CoordinationStatus) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async close(): Promise<void> {
    if (this.#status === "closed") return;
    for (const bucket of this.#buckets) bucket.close(closedError());
    this.#presence.close();
    this.#setStatus("closed");
    // `soon` runs callbacks in order, so every watch has been notified when this resolves.
    await new Promise<void>((resolve) => this.#options.runtime.soon(resolve));
    this.#releaseProcess?.();
  }

  /** A folder that can't be read is the equivalent of a lost connection. */
  #noteRead(bucket: string, error: RingcacheError | undefined): void {
    if (error === undefined) this.#unreadable.delete(bucket);
    else this.#unreadable.add(bucket);
    const { location } = this;
    const { log } = this.#options;
    if (this.#status === "connected" && error !== undefined) {
      log.warn({ event: "store-disconnected", location, error: error.message }, error.message);
      this.#setStatus("disconnected");
    } else if (this.#status === "disconnected" && this.#unreadable.size === 0) {
      log.info({ event: "store-reconnected", location }, "The coordination folder is readable again.");
      this.#setStatus("connected");
    }
  }

  #setStatus(status: CoordinationStatus): void {
    this.#status = status;
    for (const listener of [...this.#listeners]) listener(status);
  }
}

function closedError(): RingcacheError {
  return new RingcacheError("CLOSED", "The coordination store was closed.");
}
