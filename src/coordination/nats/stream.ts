/**
 * Tracks the current generation of the stream behind a bucket. The first node to find the stream missing
 * recreates it. When the stream has been replaced, all its watches are notified in one tick, and writes are
 * rejected until then.
 */
import { JetStreamApiCodes, JetStreamApiError, type StreamAPI, type StreamInfo } from "@nats-io/jetstream";
import { isError, RingcacheError } from "../../base/errors.ts";
import type { BucketOptions } from "../coordination.ts";
import {
  bucketBytesMax,
  requireUsable,
  type StreamGeneration,
  streamConfigOf,
  streamGenerationOf,
  streamOf,
} from "./layout.ts";
import { BucketReplicas, clusterReplicas } from "./replicas.ts";
import type { NatsSession } from "./session.ts";
import { completeStreamInfo } from "./stream-info.ts";

const tokenSizeBytes = 6;
/** The number of past generations to remember. */
const pastGenerationsMax = 16;

/** A watch on the stream. */
export interface StreamUser {
  /** Stops delivering messages from the current generation. */
  suspend(): void;
  /** A new generation has started. */
  lost(): void;
  /** Checks whether the stream still exists, after an error suggested that it doesn't. */
  checkStream(): void;
}

export class NatsStream {
  readonly session: NatsSession;
  readonly bucket: string;
  readonly users = new Set<StreamUser>();
  readonly replicas: BucketReplicas;
  /** The stream's state when the bucket was opened. */
  readonly info: StreamInfo;
  readonly #options: BucketOptions;
  /** Undefined between two generations. */
  #streamGeneration: StreamGeneration | undefined;
  #pastGenerations: string[] = [];

  static async open(session: NatsSession, bucket: string, options: BucketOptions): Promise<NatsStream> {
    const info = await session.request(() => openStream(session, bucket, options));
    return new NatsStream(session, bucket, options, info);
  }

  private constructor(session: NatsSession, bucket: string, options: BucketOptions, info: StreamInfo) {
    this.session = session;
    this.bucket = bucket;
    this.info = info;
    this.#options = options;
    this.#streamGeneration = streamGenerationOf(bucket, info);
    this.replicas = new BucketReplicas(session, bucket);
    this.replicas.observe(info);
  }

  get streamGeneration(): StreamGeneration | undefined {
    return this.#streamGeneration;
  }

  /** Returns whether `info` describes the current generation. If it describes a new one, switches to it. */
  checkGeneration(info: StreamInfo): boolean {
    const streamGeneration = streamGenerationOf(this.bucket, info);
    if (streamGeneration.generation === this.#streamGeneration?.generation) {
      this.replicas.observe(info);
      return true;
    }
    // A lagging server may still report a deleted stream.
    if (!this.#pastGenerations.includes(streamGeneration.generation)) this.#begin(streamGeneration);
    return false;
  }

  /** Sends a request for the stream's messages or subjects, which is safe only after {@link completeStreamInfo}. */
  read<T>(send: (streams: StreamAPI, stream: string) => Promise<T>): Promise<T> {
    const { session } = this;
    const stream = streamOf(this.bucket);
    return session.request(async () => {
      await completeStreamInfo(session, stream);
      return send(session.manager.streams, stream);
    });
  }

  /** Recreates the missing stream, unless another node already has. */
  async recreate(): Promise<void> {
    this.checkGeneration(
      await this.session.request(() => openStream(this.session, this.bucket, this.#options)),
    );
  }

  /** Handles a stream that has lost its latest revisions. This is treated like a replaced stream. */
  onRollback(): void {
    if (this.#streamGeneration !== undefined) this.#begin(this.#streamGeneration);
  }

  /**
   * Runs a request in the current generation. If the generation changes meanwhile, discards the result and
   * throws COORDINATION_TIMEOUT.
   */
  async inGeneration<T>(run: (streamGeneration: StreamGeneration) => Promise<T>): Promise<T> {
    const streamGeneration = this.#streamGeneration;
    if (streamGeneration === undefined) throw this.#lostError("none");
    let failure: unknown;
    let result: T | undefined;
    try {
      result = await run(streamGeneration);
    } catch (error) {
      failure = error;
      if (mayBeMissingStream(error)) for (const user of [...this.users]) user.checkStream();
    }
    if (this.#streamGeneration !== streamGeneration) throw this.#lostError("unknown");
    if (failure !== undefined) throw failure;
    return result as T;
  }

  #begin(streamGeneration: StreamGeneration): void {
    const before = this.#streamGeneration;
    if (before === undefined) return;
    this.#streamGeneration = undefined;
    if (before !== streamGeneration)
      this.#pastGenerations = [...this.#pastGenerations, before.generation].slice(-pastGenerationsMax);
    for (const user of this.users) user.suspend();
    this.session.log.error(
      { event: "bucket-lost", bucket: this.bucket },
      "The bucket has lost its data in NATS and restarts empty.",
    );
    // Deferred until callers have seen all replies from the old generation, so that no write in the new one
    // can be based on them.
    this.session.runtime.soon(() => {
      this.#streamGeneration = { ...streamGeneration };
      for (const user of [...this.users]) user.lost();
    });
  }

  #lostError(outcome: "none" | "unknown"): RingcacheError {
    return new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.bucket} has lost its data.`, {
      outcome,
    });
  }
}

/** Whether the server replied "stream not found". */
export function isStreamNotFound(error: unknown): boolean {
  const cause = error instanceof RingcacheError ? error.cause : undefined;
  return cause instanceof JetStreamApiError && cause.code === JetStreamApiCodes.StreamNotFound;
}

/**
 * Whether the stream may be missing: it was not found, or a publish had no responders. The latter also
 * happens when JetStream is unavailable.
 */
function mayBeMissingStream(error: unknown): boolean {
  if (!isError(error)) return false;
  if (error instanceof JetStreamApiError) return error.code === JetStreamApiCodes.StreamNotFound;
  return (
    error.name === "NoRespondersError" ||
    error.name === "JetStreamNotEnabled" ||
    mayBeMissingStream(error.cause)
  );
}

/** The error code of an account that requires `max_bytes` on every stream. */
const maxBytesRequired = 10113;

/** Finds or creates the bucket's stream. If several nodes race, the first one wins, because stream names are unique. */
async function openStream(
  { manager, runtime }: NatsSession,
  name: string,
  options: BucketOptions,
): Promise<StreamInfo> {
  const token = runtime.randomBytes(tokenSizeBytes).toString("hex");
  const stream = streamOf(name);
  const usable = (info: StreamInfo): StreamInfo => {
    requireUsable(name, info, options);
    return info;
  };
  const find = async (): Promise<StreamInfo | undefined> => {
    try {
      return await completeStreamInfo({ manager, runtime }, stream);
    } catch (error) {
      if (error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamNotFound)
        return undefined;
      throw error;
    }
  };
  const found = await find();
  if (found !== undefined) return usable(found);
  const config = streamConfigOf(name, token, options);
  const add = async (replicas: number): Promise<StreamInfo> => {
    try {
      return await manager.streams.add({ ...config, num_replicas: replicas });
    } catch (error) {
      if (!(error instanceof JetStreamApiError) || error.code !== maxBytesRequired) throw error;
      return manager.streams.add({ ...config, num_replicas: replicas, max_bytes: bucketBytesMax });
    }
  };
  try {
    // Three replicas need three running servers. In a cluster, `BucketReplicas` reports the fallback and reverts it later.
    return await add(clusterReplicas).catch(() => add(1));
  } catch (error) {
    const made = await find();
    if (made === undefined) throw error;
    return usable(made);
  }
}
