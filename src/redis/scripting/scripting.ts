/** A Redis server's scripts: its cache, and the places where they run. See `docs/contributing/internals/scripts.md`. */
import { keptAlive, sleep } from "../../base/runtime.ts";
import { aboutOf, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import type { Call } from "../execution/call.ts";
import type { CommandDefinitions } from "../execution/command-definition.ts";
import type { RedisContext } from "../execution/session.ts";
import { Engine } from "../lua/engine.ts";
import { luaModule } from "../lua/module.ts";
import { OwnerRunner } from "./at-owner.ts";
import { Environment } from "./environment.ts";
import type { Evaluation } from "./evaluation.ts";
import { ForwardedSession } from "./forwarded-session.ts";
import { decodeForwarded, forwardMethod } from "./forwarded-wire.ts";
import { forward, forwardingTarget } from "./forwarding.ts";
import { ThreadPool } from "./runners/thread-pool.ts";
import { ScriptCache, shaOf } from "./script-cache.ts";
import { runUnderLocks } from "./under-locks.ts";

/** The payload is a script in Latin-1, or null to flush the cache. */
const cacheMethod = "redis.scripts";
/** Without a payload. It renews the receiver's `DeadlineExtension`. */
const slowMethod = "redis.slow-script";
const announcementIntervalMs = 100;
const broadcastTimeoutMs = 500;
const closePollMs = 20;

const byContext = new WeakMap<RedisContext, Scripting>();

export function enableScripting(
  context: RedisContext,
  definitions: CommandDefinitions,
  timeoutMs: number,
): void {
  byContext.set(context, new Scripting(new Environment(context, definitions, timeoutMs)));
}

/** Undefined if scripting is disabled. */
export function scriptingOf(context: RedisContext): Scripting | undefined {
  return byContext.get(context);
}

export class Scripting {
  readonly cache: ScriptCache;
  readonly #environment: Environment;
  readonly #engine = new Engine({ module: luaModule });
  readonly #threads: ThreadPool;
  #map: PartitionMap | undefined;
  #runsEverywhere = false;
  /** Scripts of other nodes' clients that are running here. */
  #forwarded = 0;
  #isClosing = false;
  #nextAnnouncementMs = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#threads = new ThreadPool(environment.context.runtime, environment.context.log);
    this.cache = new ScriptCache(this.#engine, environment.definitions);
    environment.context.service.serveScripts?.((ring) => {
      ring.handle<string | null, null>(cacheMethod, (payload) => this.#receive(payload));
      ring.handle<null, null>(slowMethod, () => this.#extendDeadlines());
      ring.handle<Buffer, Buffer | undefined>(forwardMethod, (payload) => this.#serve(payload));
      return new OwnerRunner(environment, ring);
    });
  }

  /** Whether every member can run scripts on its partitions. */
  runsEverywhere(map: PartitionMap): boolean {
    if (map !== this.#map) this.#runsEverywhere = map.members.every((member) => aboutOf(member).runsScripts);
    this.#map = map;
    return this.#runsEverywhere;
  }

  runUnderLocks(call: Call, evaluation: Evaluation): void {
    runUnderLocks(call, evaluation, {
      environment: this.#environment,
      engine: this.#engine,
      threads: this.#threads,
      extendDeadlines: () => this.#announceSlowScript(),
    });
  }

  /** For a script that is likely to call many commands on keys of one partition: it runs at their owner if possible. */
  runNearKeys(call: Call, evaluation: Evaluation): void {
    const owner = forwardingTarget(call, evaluation);
    if (owner === undefined) {
      this.runUnderLocks(call, evaluation);
      return;
    }
    call.isMultiStep = true;
    forward(call, evaluation, owner)
      .then((hasEnded) => hasEnded || this.runUnderLocks(call, evaluation))
      .catch((thrown: unknown) => call.session.fail(thrown));
  }

  /** Forwarded scripts get as long to finish as those of the node's own clients. */
  async close(): Promise<void> {
    this.#isClosing = true;
    const { runtime, limits } = this.#environment.context;
    const deadlineMs = runtime.monotonicMs() + limits.closeTimeoutMs;
    while (this.#forwarded > 0 && runtime.monotonicMs() < deadlineMs)
      await keptAlive(runtime, sleep(runtime, closePollMs));
    await this.#threads.close();
  }

  /** Loads a script on the other nodes, or flushes theirs. A node that misses it replies NOSCRIPT, as after a restart. */
  broadcast(text: Buffer | undefined): Promise<void> {
    return this.#callOthers(cacheMethod, text?.toString("latin1") ?? null);
  }

  async #serve(payload: Buffer): Promise<Buffer | undefined> {
    if (this.#isClosing || this.#environment.context.ring === undefined) return undefined;
    const { client, evaluation, isProbe } = decodeForwarded(payload);
    let isStopped = false;
    const onWrite = (): void => {
      isStopped = true;
    };
    this.#forwarded++;
    try {
      const reply = await new ForwardedSession(this.#environment, client).evaluate(evaluation.keys, (call) =>
        this.runUnderLocks(call, isProbe ? { ...evaluation, onWrite } : evaluation),
      );
      return isStopped ? undefined : reply;
    } finally {
      this.#forwarded--;
    }
  }

  #announceSlowScript(): void {
    const nowMs = this.#environment.context.runtime.monotonicMs();
    if (nowMs < this.#nextAnnouncementMs) return;
    this.#nextAnnouncementMs = nowMs + announcementIntervalMs;
    this.#extendDeadlines();
    void this.#callOthers(slowMethod, null);
  }

  #extendDeadlines(): null {
    this.#environment.context.service.transactions?.extension.renew();
    return null;
  }

  async #callOthers(method: string, payload: string | null): Promise<void> {
    const ring = this.#environment.context.ring!;
    const others = [...ring.map.members, ...(ring.clients ?? [])].filter(({ id }) => id !== ring.nodeId);
    await Promise.allSettled(others.map(({ id }) => ring.call(id, method, payload, broadcastTimeoutMs)));
  }

  #receive(payload: string | null): null {
    if (typeof payload === "string") {
      const text = Buffer.from(payload, "latin1");
      this.cache.add(shaOf(text), text, "peer");
    } else this.cache.clear();
    return null;
  }
}
