/** Reports a bucket that has too few replicas in a NATS cluster, and raises the count once NATS can place them. */
import type { StreamInfo } from "@nats-io/jetstream";
import { errors as natsErrors } from "@nats-io/transport-node";
import { messageOf } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import { streamOf } from "./layout.ts";
import type { NatsSession } from "./session.ts";

/** Enough for a bucket to survive the loss of one server. */
export const clusterReplicas = 3;

const retryMsMin = 1_000;
const retryMsMax = 30_000;

/** The permission to update streams is optional, so its absence must not fail a node. */
export function isUpdateDenied(error: unknown): boolean {
  return (
    error instanceof natsErrors.PermissionViolationError && error.subject.startsWith("$JS.API.STREAM.UPDATE.")
  );
}

export class BucketReplicas {
  readonly #session: NatsSession;
  readonly #bucket: string;
  #count = clusterReplicas;
  /** Why the last attempt did not raise the count. */
  #obstacle = "";
  #isRaising = false;

  constructor(session: NatsSession, bucket: string) {
    this.#session = session;
    this.#bucket = bucket;
  }

  get warning(): string | undefined {
    if (this.#count >= clusterReplicas) return undefined;
    const state = `NATS stream ${streamOf(this.#bucket)} has ${this.#count} of ${clusterReplicas} replicas`;
    return this.#obstacle === "" ? state : `${state}; cannot add more: ${this.#obstacle}`;
  }

  observe({ config }: StreamInfo): void {
    if (this.#session.connection.info?.cluster === undefined) return;
    this.#count = config.num_replicas;
    if (this.#count < clusterReplicas && !this.#isRaising) void this.#raise();
  }

  async #raise(): Promise<void> {
    const { log, runtime } = this.#session;
    const bucket = this.#bucket;
    this.#isRaising = true;
    log.warn(
      { event: "bucket-under-replicated", bucket, replicas: this.#count },
      "The bucket does not tolerate the loss of a NATS server.",
    );
    for (
      let delayMs = retryMsMin;
      this.#count < clusterReplicas;
      delayMs = Math.min(2 * delayMs, retryMsMax)
    ) {
      await sleep(runtime, delayMs * (0.5 + runtime.random() / 2));
      if (this.#session.status === "closed") return;
      if (this.#session.status === "connected") this.#obstacle = await this.#attempt().catch(messageOf);
    }
    this.#isRaising = false;
    this.#obstacle = "";
    log.info({ event: "bucket-replicated", bucket, replicas: this.#count }, "The bucket is replicated.");
  }

  /** Returns the obstacle, if any. Bypasses `session.request`, which aborts a node's startup on a refusal. */
  async #attempt(): Promise<string> {
    const { streams } = this.#session.manager;
    const { config } = await streams.info(streamOf(this.#bucket));
    this.#count = config.num_replicas;
    if (this.#count >= clusterReplicas) return "";
    // Without a token in its subject, the stream and its settings are the operator's.
    if (config.subjects[0] === `$KV.${this.#bucket}.>`) return "ringcache did not create it";
    this.observe(await streams.update(config.name, { num_replicas: clusterReplicas }));
    return "";
  }
}
