/** A service with 200 counters, which `onOwn` loads, a handler increments and `onRelease` saves. Its members share this process. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { type JoinRingOptions, joinRing, type Ring } from "../../../src/ring/index.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

export const keys = Array.from({ length: 200 }, (_, i) => `counter:${i}`);

let nats: NatsServer;
let clusters = 0;

export function useNats(): void {
  beforeAll(async () => {
    nats = await startNatsServer();
  });
  afterAll(() => nats.stop());
}

/** The options of a new cluster. */
export function newCluster(): { coordination: string; platform: string } {
  return { coordination: nats.url, platform: `state-${++clusters}` };
}

export async function join(options: JoinRingOptions): Promise<Ring> {
  const ring = await joinRing({ log: silentLog, ...options });
  onTestFinished(() => ring.stop());
  return ring;
}

export function gate(): { opened: Promise<void>; open(): void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  onTestFinished(() => open());
  return { opened, open };
}

export function sum(values: Iterable<number>): number {
  return [...values].reduce((all, one) => all + one, 0);
}

export interface MemberOptions extends JoinRingOptions {
  readonly api?: "handle" | "handlers";
  /** Awaited before the load, the save and the increment. */
  beforeLoad?(partitions: number[]): unknown;
  beforeSave?(partitions: number[]): unknown;
  beforeAdd?(key: string): unknown;
}

export class Service {
  readonly cluster = newCluster();
  readonly database = new Map(keys.map((key) => [key, 10]));
  /** `[hook, node, reason]` for each call of a hook. */
  readonly hookCalls: string[] = [];
  acknowledged = 0;
  readonly errors: Error[] = [];

  /** The saved increments. */
  get saved(): number {
    return sum(this.database.values()) - 10 * keys.length;
  }

  async member({
    api = "handlers",
    beforeLoad,
    beforeSave,
    beforeAdd,
    ...options
  }: MemberOptions = {}): Promise<Ring> {
    const counters = new Map<string, number>();
    const keysIn = (ring: Ring, partitions: number[]) =>
      keys.filter((key) => partitions.includes(ring.partitionFor(key)));
    const add = async (key: string): Promise<number> => {
      await beforeAdd?.(key);
      counters.set(key, (counters.get(key) ?? 0) + 1);
      return counters.get(key)!;
    };
    const ring = await join({
      ...this.cluster,
      onOwn: async (partitions, { ring, reason }) => {
        this.hookCalls.push(`onOwn ${ring.nodeId} ${reason}`);
        await beforeLoad?.(partitions);
        for (const key of keysIn(ring, partitions)) counters.set(key, this.database.get(key)!);
      },
      onRelease: async (partitions, { ring, reason }) => {
        this.hookCalls.push(`onRelease ${ring.nodeId} ${reason}`);
        await beforeSave?.(partitions);
        for (const key of keysIn(ring, partitions)) {
          if (reason !== "lost") this.database.set(key, counters.get(key) ?? 0);
          counters.delete(key);
        }
      },
      ...(api === "handlers" && { handlers: { add } }),
      ...options,
    });
    if (api === "handle") ring.handle("add", add);
    return ring;
  }

  /** Runs loops of increments from a client. The result stops them. */
  async load(loops = 16, pauseMs = 5): Promise<() => Promise<void>> {
    const client = await join({ ...this.cluster, role: "client" });
    let isRunning = true;
    let next = 0;
    const loop = async (): Promise<void> => {
      while (isRunning) {
        const key = keys[next++ % keys.length]!;
        await client.callOwner(key, "add", key).then(
          () => this.acknowledged++,
          (error) => this.errors.push(error),
        );
        await sleep(pauseMs);
      }
    };
    const all = Promise.all(Array.from({ length: loops }, loop));
    onTestFinished(() => {
      isRunning = false;
    });
    return async () => {
      isRunning = false;
      await all;
    };
  }
}

/** Resolves when the rings have equal shares, and serve them. */
export async function balanced(...rings: Ring[]): Promise<void> {
  const shares = () => rings.map((ring) => ring.ownedPartitions().length);
  while (sum(shares()) < rings[0]!.config.partitions || Math.max(...shares()) - Math.min(...shares()) > 1)
    await sleep(20);
}
