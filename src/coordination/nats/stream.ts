/**
 * The stream behind a bucket, in its present life. A stream that is gone is made anew by whoever notices; that another
 * one stands in its place is told to everyone who uses it, in one turn in which nobody can write.
 */
import { JetStreamApiCodes, JetStreamApiError, type StreamInfo } from "@nats-io/jetstream";
import { isError, RingcacheError } from "../../base/errors.ts";
import type { BucketOptions } from "../coordination.ts";
import {
  bucketBytesMax,
  lifeOf,
  requireUsable,
  type StreamLife,
  streamConfigOf,
  streamOf,
} from "./layout.ts";
import { BucketReplicas, clusterReplicas } from "./replicas.ts";
import type { NatsSession } from "./session.ts";

const tokenSizeBytes = 6;
/** Lives that are remembered as over. */
const pastMax = 16;

/** A watch on the stream. */
export interface StreamUser {
  /** What still comes of the present life isn't delivered any more. */
  suspend(): void;
  /** Another life has begun. */
  lost(): void;
  /** Something suggests that the stream is gone: look. */
  look(): void;
}

export class NatsStream {
  readonly session: NatsSession;
  readonly bucket: string;
  readonly users = new Set<StreamUser>();
  readonly replicas: BucketReplicas;
  /** As of the opening. */
  readonly info: StreamInfo;
  readonly #options: BucketOptions;
  /** Undefined between two lives. */
  #life: StreamLife | undefined;
  #past: string[] = [];

  static async open(session: NatsSession, bucket: string, options: BucketOptions): Promise<NatsStream> {
    const info = await session.request(() => openStream(session, bucket, options));
    return new NatsStream(session, bucket, options, info);
  }

  private constructor(session: NatsSession, bucket: string, options: BucketOptions, info: StreamInfo) {
    this.session = session;
    this.bucket = bucket;
    this.info = info;
    this.#options = options;
    this.#life = lifeOf(bucket, info);
    this.replicas = new BucketReplicas(session, bucket);
    this.replicas.observe(info);
  }

  get life(): StreamLife | undefined {
    return this.#life;
  }

  /** True if that is the stream of the present life; if it is one of another life, that begins. */
  isPresent(info: StreamInfo): boolean {
    const life = lifeOf(this.bucket, info);
    if (life.generation === this.#life?.generation) {
      this.replicas.observe(info);
      return true;
    }
    // A server that lags behind may still show a stream that is gone.
    if (!this.#past.includes(life.generation)) this.#begin(life);
    return false;
  }

  /** The stream is gone: makes it anew, unless somebody has. */
  async remake(): Promise<void> {
    this.isPresent(await this.session.request(() => openStream(this.session, this.bucket, this.#options)));
  }

  /** The stream is the same, but has forgotten its last revisions: as bad as another one. */
  wentBack(): void {
    if (this.#life !== undefined) this.#begin(this.#life);
  }

  /**
   * Runs one request, in which `life` stands for all of its time: what it comes to is thrown away if another one has
   * begun meanwhile.
   */
  async within<T>(run: (life: StreamLife) => Promise<T>): Promise<T> {
    const life = this.#life;
    if (life === undefined) throw this.#lostError("none");
    let failure: unknown;
    let result: T | undefined;
    try {
      result = await run(life);
    } catch (error) {
      failure = error;
      if (isNoSuchStream(error)) for (const user of [...this.users]) user.look();
    }
    if (this.#life !== life) throw this.#lostError("unknown");
    if (failure !== undefined) throw failure;
    return result as T;
  }

  #begin(life: StreamLife): void {
    const before = this.#life;
    if (before === undefined) return;
    this.#life = undefined;
    if (before !== life) this.#past = [...this.#past, before.generation].slice(-pastMax);
    for (const user of this.users) user.suspend();
    this.session.log.error(
      { event: "bucket-lost", bucket: this.bucket },
      "The bucket has lost its data in NATS and restarts empty.",
    );
    // By then those who wait for an answer of the life before have seen it, and a write can't be based on it any more.
    this.session.runtime.soon(() => {
      this.#life = { ...life };
      for (const user of [...this.users]) user.lost();
    });
  }

  #lostError(outcome: "none" | "unknown"): RingcacheError {
    return new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.bucket} has lost its data.`, {
      outcome,
    });
  }
}

/** The server said that there is no such stream. */
export function isGone(error: unknown): boolean {
  const cause = error instanceof RingcacheError ? error.cause : undefined;
  return cause instanceof JetStreamApiError && cause.code === JetStreamApiCodes.StreamNotFound;
}

/** No stream took the message, or there is none of the name. Without JetStream nobody answers either. */
function isNoSuchStream(error: unknown): boolean {
  if (!isError(error)) return false;
  if (error instanceof JetStreamApiError) return error.code === JetStreamApiCodes.StreamNotFound;
  return (
    error.name === "NoRespondersError" || error.name === "JetStreamNotEnabled" || isNoSuchStream(error.cause)
  );
}

/** The account asks for a limit of the stream's size. */
const maxBytesRequired = 10113;

/** Several nodes do this at once: the bucket is the first one's, as a stream's name is taken only once. */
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
      return await manager.streams.info(stream);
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
