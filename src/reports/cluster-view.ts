/**
 * One node's view of the whole cluster: its partition map, the samples of all nodes, and recent events. The
 * other nodes are polled once a second, but only while there are watchers.
 */

import { RingcacheError } from "../base/errors.ts";
import type { Runtime, Timer } from "../base/runtime.ts";
import { livingMembers, type PartitionMap } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";
import type { Log } from "../telemetry/log.ts";
import type { QueryCacheStatus } from "../telemetry/metrics/query-metrics.ts";
import { collectWarnings, type Health, type HealthAnswer } from "./cluster-warnings.ts";
import { logClusterEvents } from "./event-lines.ts";
import { EventLog } from "./event-log.ts";
import { clusterHitRatio, clusterHitRatios } from "./hit-ratio.ts";
import { LocalEvents } from "./local-events.ts";
import { countUnderReplicated, mapEvents, type NewEvent, redundancyEvents } from "./map-events.ts";
import { clientReport, mapChange, mapReport } from "./map-report.ts";
import { type NamespaceReport, namespaceReport, type UsageAnswer } from "./namespace-report.ts";
import { nodesOf, poll } from "./poll.ts";
import { type QueryAnswer, queryAnswer, queryWarningsAnswer } from "./query-report.ts";
import type {
  ClusterEvent,
  ClusterReport,
  ClusterWatcher,
  NodeSample,
  SampleHistory,
  Samples,
} from "./report.ts";
import { type Measures, Sampler, sampleEveryMs } from "./sampler.ts";

const sampleMethod = "cache.sample";
const eventsMethod = "cache.events";
/** A node that doesn't reply within this time is left out of the report. */
const answerMsMax = 800;
/** The limit on concurrent watchers. Each is cheap, but not free. */
export const watchersMax = 256;
/** The limit on remembered HTTP addresses of current and former members. */
const addressesMax = 1_024;
/** The limit on maps buffered while a node joins. */
const mapsMax = 256;
/** Collecting warnings also asks the clients, of which there may be many. */
const warningsEverySamples = 2;
/** The maximum difference between two nodes' timestamps for the same event. */
const sameWithinMs = 5_000;

export interface ClusterViewOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly backups: number;
  readonly platform: string;
  measure(): Measures;
  health(): Health;
  queryCaches(): Promise<readonly QueryCacheStatus[]>;
  readonly sampleEveryMs: number | undefined;
  /** The maps that arrived before this view was created. */
  readonly maps: RecentMaps;
}

/** Requests a node's latest sample, its local events after ID `since`, and optionally its sample history. */
interface SampleRequest {
  readonly since: number;
  readonly history: boolean;
  /** Asks for the figures of all namespaces. */
  readonly usage?: boolean;
  /** Asks for the query caches' warnings, and with `usage` for all their figures. */
  readonly queries?: boolean;
  /** Asks for the current warnings. */
  readonly standing?: boolean;
}

interface SampleAnswer extends UsageAnswer, HealthAnswer {
  /** Up to a second old, and absent while the node starts. */
  readonly sample?: NodeSample;
  readonly history?: SampleHistory;
  /** The node's local events. */
  readonly events: readonly ClusterEvent[];
  readonly last: number;
}

/** The polling state of another node. */
interface PolledNode {
  sample: NodeSample | undefined;
  /** The ID of the last event received from that node. */
  last: number;
  asked: boolean;
}

/**
 * Buffers the maps that arrive while a node joins, because the view that derives events from them is created
 * only afterwards.
 */
export class RecentMaps {
  readonly #ring: Ring;
  readonly #maps: [PartitionMap, PartitionMap][] = [];
  readonly #see = (map: PartitionMap, previous: PartitionMap): void => {
    this.#maps.push([map, previous]);
    if (this.#maps.length > mapsMax) this.#maps.shift();
  };

  constructor(ring: Ring) {
    this.#ring = ring;
    ring.on("map", this.#see);
  }

  /** Returns each map with its predecessor, oldest first, and stops buffering. */
  take(): [PartitionMap, PartitionMap][] {
    this.#ring.off("map", this.#see);
    return this.#maps.splice(0);
  }
}

export class ClusterView {
  /** The HTTP addresses of current and former members, most recently seen last. */
  readonly httpAddresses: Set<string> = new Set();
  readonly #options: ClusterViewOptions;
  readonly #log = new EventLog();
  readonly #local: LocalEvents;
  readonly #sampler: Sampler;
  readonly #watchers = new Set<ClusterWatcher>();
  /** By incarnation. */
  readonly #others = new Map<string, PolledNode>();
  /** The number of under-replicated partitions. */
  #underReplicated = 0;
  /** Whether the client list has changed since it was last sent to the watchers. */
  #areClientsNew = false;
  #coordinator = "";
  #seeded: Promise<void> | undefined;
  #reporting: Promise<ClusterReport> | undefined;
  #summing: Promise<NamespaceReport> | undefined;
  #askingClients: Promise<SampleAnswer[]> | undefined;
  #collecting: Promise<readonly string[]> | undefined;
  /** The warnings last collected and sent to the watchers. */
  #warnings: readonly string[] = [];
  #ticks = 0;
  #timer: Timer | undefined;
  #closed = false;

  constructor(options: ClusterViewOptions) {
    this.#options = options;
    const { ring, runtime, measure, sampleEveryMs: everyMs } = options;
    this.#local = new LocalEvents(ring.nodeId);
    for (const [map, previous] of options.maps.take()) this.#mapChanged(map, previous);
    this.#sampler = new Sampler({ runtime, everyMs, measure, sampled: (sample) => this.#sampled(sample) });
    ring.on("map", (map, previous) => this.#mapChanged(map, previous));
    ring.on("clients", () => {
      this.#areClientsNew = true;
    });
    ring.on("fenced", () => this.#recordEvents([{ kind: "fenced", node: ring.nodeId }], true));
    ring.handle<SampleRequest, SampleAnswer>(sampleMethod, (request) =>
      request.queries
        ? options.queryCaches().then((all) => ({ ...this.#answer(request), ...queryPartOf(request, all) }))
        : this.#answer(request),
    );
    ring.handle<undefined, readonly ClusterEvent[]>(eventsMethod, () => this.#log.events);
  }

  /** Asks every member and client. Concurrent callers share one result. */
  report(): Promise<ClusterReport> {
    this.#reporting ??= Promise.all([this.#sampleClients(), this.#seed(), this.#askAll(false)]).then(
      ([clients]) => {
        this.#reporting = undefined;
        return this.#report(clients);
      },
    );
    return this.#reporting;
  }

  /** Asks every member and client. Concurrent callers share one result. */
  namespaces(): Promise<NamespaceReport> {
    const { ring } = this.#options;
    const payload: SampleRequest = {
      since: Number.MAX_SAFE_INTEGER,
      history: false,
      usage: true,
      queries: true,
    };
    this.#summing ??= poll<SampleAnswer>(ring, { method: sampleMethod, payload }, nodesOf(ring)).then(
      (answers) => {
        this.#summing = undefined;
        return namespaceReport(answers);
      },
    );
    return this.#summing;
  }

  /** Asks every member and client. Concurrent callers share one result. */
  warnings(): Promise<readonly string[]> {
    const { ring } = this.#options;
    const payload: SampleRequest = {
      since: Number.MAX_SAFE_INTEGER,
      history: false,
      standing: true,
      queries: true,
    };
    this.#collecting ??= collectWarnings(ring, { method: sampleMethod, payload }).then((warnings) => {
      this.#collecting = undefined;
      const isNew = warnings.join("\n") !== this.#warnings.join("\n");
      this.#warnings = warnings;
      if (isNew) for (const watcher of this.#watchers) watcher.warningsChanged?.(warnings);
      return warnings;
    });
    return this.#collecting;
  }

  /** Sends the watcher the current state, and then all changes. Throws OVERLOADED or CLOSED. */
  async watch(watcher: ClusterWatcher): Promise<void> {
    if (this.#watchers.size >= watchersMax) {
      throw new RingcacheError("OVERLOADED", `this node already has ${watchersMax} cluster watchers`);
    }
    const [histories, clients] = await Promise.all([
      this.#askAll(true),
      this.#askClients(true),
      this.#seed(),
      this.warnings(),
    ]);
    if (this.#closed) throw new RingcacheError("CLOSED", "the node was closed");
    this.#watchers.add(watcher);
    this.#timer ??= this.#schedule();
    const hit_ratios = clusterHitRatios([
      ...Object.values(histories),
      ...clients.flatMap(({ history }) => history ?? []),
    ]);
    watcher.began({ ...this.#report(clients), histories, hit_ratios, warnings: this.#warnings });
  }

  unwatch(watcher: ClusterWatcher): void {
    this.#watchers.delete(watcher);
    if (this.#watchers.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  close(): void {
    this.#closed = true;
    this.#sampler.close();
    this.#timer?.cancel();
    this.#watchers.clear();
  }

  #report(clients: readonly SampleAnswer[]): ClusterReport {
    const { ring, runtime, backups, platform } = this.#options;
    return {
      node: ring.nodeId,
      platform,
      now_ms: Math.round(runtime.wallMs()),
      backup_count: backups,
      table: mapReport(ring.map, ring.coordinator, ring.inside().about),
      clients: ring.clients.map(clientReport),
      samples: this.#samples(),
      hit_ratio: this.#hitRatio(clients),
      events: this.#log.events,
    };
  }

  #samples(): Samples {
    const { ring } = this.#options;
    const samples = new Map<string, NodeSample>();
    for (const { id, incarnation } of livingMembers(ring.map)) {
      const sample = id === ring.nodeId ? this.#sampler.latest() : this.#others.get(incarnation)?.sample;
      if (sample !== undefined) samples.set(id, sample);
    }
    return Object.fromEntries(samples);
  }

  #hitRatio(clients: readonly SampleAnswer[]): number | null {
    return clusterHitRatio([
      ...Object.values(this.#samples()),
      ...clients.flatMap(({ sample }) => sample ?? []),
    ]);
  }

  #mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const { ring, backups } = this.#options;
    this.#noteAddresses(map);
    const underReplicated = countUnderReplicated(map, previous, this.#underReplicated);
    // The first map that a node sees of an existing cluster is not a change, so it produces no events.
    const isFounder = map.epoch === 1 && map.members.some(({ id }) => id === ring.nodeId);
    const isFirst = previous.epoch === 0 && !isFounder;
    // With too few nodes no replica counts as missing, but nothing has been restored either.
    const strength = redundancyEvents(underReplicated, this.#underReplicated).filter(
      ({ kind }) =>
        kind !== "restored" || map.assignments.every((assignment) => assignment.replicas.length >= backups),
    );
    const events = isFirst ? [] : [...mapEvents(map, previous), ...strength];
    this.#underReplicated = underReplicated;
    const known = new Set(map.members.map(({ incarnation }) => incarnation));
    for (const incarnation of this.#others.keys())
      if (!known.has(incarnation)) this.#others.delete(incarnation);
    if (this.#watchers.size > 0) {
      const change = mapChange(map, previous, ring.coordinator, ring.inside().about);
      for (const watcher of this.#watchers) watcher.changed(change);
    }
    this.#recordEvents(events, false);
  }

  #noteAddresses({ members }: PartitionMap): void {
    for (const { http } of members) {
      if (http === "") continue;
      this.httpAddresses.delete(http);
      this.httpAddresses.add(http);
    }
    for (const address of this.httpAddresses) {
      if (this.httpAddresses.size <= addressesMax) break;
      this.httpAddresses.delete(address);
    }
  }

  /** Records events. `isLocal` marks those that only this node knows, which it reports when it is polled. */
  #recordEvents(
    newEvents: readonly NewEvent[],
    isLocal: boolean,
    atMs = this.#options.runtime.wallMs(),
  ): void {
    if (newEvents.length === 0) return;
    const { log, ring } = this.#options;
    logClusterEvents(log, ring.nodeId, ring.coordinator === ring.nodeId, newEvents);
    if (isLocal) this.#local.add(newEvents, atMs);
    const events = this.#log.add(newEvents, atMs);
    for (const watcher of this.#watchers) watcher.happened(events);
  }

  #sampled(sample: NodeSample): void {
    const { coordinator, nodeId } = this.#options.ring;
    if (coordinator !== this.#coordinator && coordinator !== "") {
      // An election before this node's start is among the past events.
      if (this.#coordinator !== "" || coordinator === nodeId)
        this.#recordEvents([{ kind: "coordinator", node: coordinator }], false);
      this.#coordinator = coordinator;
    }
    this.#recordEvents(this.#local.eventsOf(sample), true);
  }

  #schedule(): Timer {
    return this.#options.runtime.after(sampleEveryMs, () => {
      this.#timer = this.#schedule();
      if (++this.#ticks % warningsEverySamples === 0) void this.warnings();
      const members = this.#askAll(false).then(() => {
        if (this.#closed) return;
        if (this.#areClientsNew) this.#publishClients();
        const samples = this.#samples();
        for (const watcher of this.#watchers) watcher.sampled(samples);
      });
      // Sent separately, so that a slow client doesn't delay the members' samples.
      void Promise.all([this.#sampleClients(), members]).then(([clients]) => {
        if (this.#closed) return;
        const ratio = this.#hitRatio(clients);
        for (const watcher of this.#watchers) watcher.hitRatioSampled?.(ratio);
      });
    });
  }

  #publishClients(): void {
    this.#areClientsNew = false;
    const clients = this.#options.ring.clients.map(clientReport);
    for (const watcher of this.#watchers) watcher.clientsChanged(clients);
  }

  /** Concurrent callers share one result, so that requests to a slow client don't pile up. */
  #sampleClients(): Promise<SampleAnswer[]> {
    this.#askingClients ??= this.#askClients(false).finally(() => {
      this.#askingClients = undefined;
    });
    return this.#askingClients;
  }

  /** Only a client knows the hits of its near cache. */
  async #askClients(history: boolean): Promise<SampleAnswer[]> {
    const { ring } = this.#options;
    const payload: SampleRequest = { since: Number.MAX_SAFE_INTEGER, history };
    const members = new Set(livingMembers(ring.map).map(({ id }) => id));
    const clients = nodesOf(ring).filter((id) => !members.has(id));
    const { answers } = await poll<SampleAnswer>(ring, { method: sampleMethod, payload }, clients);
    return [...answers.values()];
  }

  /** Polls the other members. Resolves when all have replied or timed out, with their histories if requested. */
  async #askAll(history: boolean): Promise<Record<string, SampleHistory>> {
    const { ring } = this.#options;
    const others = livingMembers(ring.map).filter(({ id }) => id !== ring.nodeId);
    const histories = new Map<string, SampleHistory>();
    if (history) histories.set(ring.nodeId, this.#sampler.history());
    await Promise.all(
      others.map(async ({ id, incarnation }) => {
        const answer = await this.#ask(id, incarnation, history);
        if (answer?.history !== undefined) histories.set(id, answer.history);
      }),
    );
    return Object.fromEntries(histories);
  }

  async #ask(id: string, incarnation: string, history: boolean): Promise<SampleAnswer | undefined> {
    const other = this.#others.get(incarnation) ?? { sample: undefined, last: 0, asked: false };
    // Don't pile up requests to a node that isn't replying.
    if (other.asked && !history) return undefined;
    this.#others.set(incarnation, other);
    other.asked = true;
    const request: SampleRequest = { since: other.last, history };
    try {
      const answer = await this.#options.ring.call<SampleAnswer>(id, sampleMethod, request, answerMsMax);
      other.sample = answer.sample;
      // A concurrent reply may have delivered some of these events already.
      const events = answer.events.filter((event) => event.id > other.last);
      other.last = Math.max(other.last, answer.last);
      if (!this.#closed) for (const event of events) this.#adopt(event);
      return answer;
    } catch {
      // The node is slow, gone, or too old to know this request, so no sample is shown for it.
      other.sample = undefined;
      return undefined;
    } finally {
      other.asked = false;
    }
  }

  /** Another node's event keeps its original time, because it may be fetched hours later. */
  #adopt(event: ClusterEvent): void {
    if (this.#log.events.some((seen) => isSame(seen, event) && seen.at_ms === event.at_ms)) return;
    this.#recordEvents([withoutId(event)], false, Math.min(event.at_ms, this.#options.runtime.wallMs()));
  }

  #answer({ since, history, usage, standing: health }: SampleRequest): SampleAnswer {
    const latest = this.#sampler.latest();
    return {
      ...(latest !== undefined && { sample: latest }),
      ...(history && { history: this.#sampler.history() }),
      ...(usage === true && { usage: this.#sampler.usage() }),
      ...(health === true && { standing: this.#options.health() }),
      ...this.#local.since(since),
    };
  }

  /** Fetches the events from before this node joined, once, from the oldest member. */
  #seed(): Promise<void> {
    // Seeding renumbers the events, which existing watchers would mistake for different events.
    if (this.#watchers.size === 0) this.#seeded ??= this.#fetchPastEvents();
    return this.#seeded ?? Promise.resolve();
  }

  async #fetchPastEvents(): Promise<void> {
    const { ring } = this.#options;
    const oldest = livingMembers(ring.map)[0];
    if (oldest === undefined || oldest.id === ring.nodeId) return;
    const firstMs = this.#log.events[0]?.at_ms ?? this.#options.runtime.wallMs();
    try {
      const past = await ring.call<readonly ClusterEvent[]>(oldest.id, eventsMethod, undefined, answerMsMax);
      const own = this.#log.events;
      // An event that both nodes saw has two timestamps, because each recorded it on receiving the map.
      const isKnown = (event: ClusterEvent): boolean =>
        own.some((seen) => isSame(seen, event) && Math.abs(seen.at_ms - event.at_ms) < sameWithinMs);
      // The first member records its join and its election with a delay, during which this node may have started.
      const isFounding = (event: ClusterEvent): boolean =>
        event.node === oldest.id &&
        /^(joined|coordinator)$/.test(event.kind) &&
        !own.some((seen) => isSame(seen, event));
      this.#log.prepend(
        past.filter((event) => (event.at_ms < firstMs && !isKnown(event)) || isFounding(event)),
      );
    } catch {
      this.#seeded = undefined;
    }
  }
}

function queryPartOf({ usage }: SampleRequest, statuses: readonly QueryCacheStatus[]): QueryAnswer {
  return usage ? queryAnswer(statuses) : queryWarningsAnswer(statuses);
}

function withoutId({ id: _, at_ms: __, ...newEvent }: ClusterEvent): NewEvent {
  return newEvent;
}

function isSame(a: ClusterEvent, b: ClusterEvent): boolean {
  return a.kind === b.kind && a.node === b.node && a.from === b.from;
}
