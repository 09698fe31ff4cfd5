// @ts-check
/** The page's view of the cluster, built from a node's event stream. It contains no rendering code. */

import { assignIdentities } from "./identity.js";

/**
 * @typedef {import("../../reports/report.ts").ClusterState} ClusterState
 * @typedef {import("../../reports/report.ts").MapChange} MapChange
 * @typedef {import("../../reports/report.ts").Samples} Samples
 * @typedef {import("../../reports/report.ts").NodeSample} NodeSample
 * @typedef {import("../../reports/report.ts").ClusterEvent} ClusterEvent
 * @typedef {import("../../reports/report.ts").MemberReport} Member
 */

/**
 * A partition's assignment. Nodes are referenced by ID, because their indexes change with the membership.
 * @typedef {{ owner: string, replicas: string[], term: number, incoming: string, wanted: string[] }} Assignment
 */

/**
 * @typedef {{ from: string, to: string, count: number, atMs: number }} Move
 */

/** Five minutes, at one sample per second. */
export const historySeconds = 300;
/** How long a finished move stays visible. The move itself may take only milliseconds. */
export const afterglowMs = 2_500;
const eventsMax = 200;
/** A longer interval between samples is drawn as a gap. */
const gapSecondsMax = 4;

export const plotted = /** @type {const} */ ([
  "load",
  "memory_share",
  "hit_ratio",
  "latency_p99_seconds",
  "evicted_per_second",
  "errors_per_second",
]);
/** @typedef {typeof plotted[number]} Plotted */

export class Model {
  node = "";
  clusterName = "";
  replicaCount = 0;
  epoch = 0;
  coordinator = "";
  /** The cluster's feature level, which all nodes use with each other. */
  featureLevel = 1;
  /** @type {readonly Member[]} */
  members = [];
  /**
   * Client nodes, which hold no partitions.
   * @type {readonly import("../../reports/report.ts").ClientReport[]}
   */
  clients = [];
  /** @type {Assignment[]} */
  assignments = [];
  /** @type {Samples} */
  samples = {};
  /** When the last samples arrived, on this page's clock. */
  sampledAtMs = 0;
  /** True while the page is disconnected from a cluster that it has shown. There are no samples then. */
  isStale = false;
  /** The warnings of all nodes. @type {readonly string[]} */
  warnings = [];
  /** Newest first. @type {ClusterEvent[]} */
  events = [];
  /** Recently finished moves. @type {Move[]} */
  pastMoves = [];
  /** By partition: when its owner changed, on this page's clock. @type {Map<number, number>} */
  changedAtMs = new Map();
  /**
   * Time series by node and {@link plotted} metric, with one value per second, oldest first.
   * @type {Map<string, Record<Plotted, (number | null)[]>>}
   */
  history = new Map();
  /** The time series of the whole cluster's hit ratio. */
  hitRatios = emptySeries();
  /** The Unix time, in seconds, of the newest value in the history. */
  second = Math.floor(Date.now() / 1000);
  /** Change counters, which views compare to decide whether to redraw. */
  version = { map: 0, samples: 0, events: 0 };
  /** @type {Map<string, { owned: number, replicas: number }>} */
  #counts = new Map();
  /** The number of partitions, by how many disks they are stored on. @type {Map<number, number>} */
  #onDisks = new Map();
  #countedFor = -1;

  /** @param {ClusterState} state */
  applyState(state) {
    const isSame = this.clusterName === state.platform;
    this.node = state.node;
    this.clusterName = state.platform;
    this.replicaCount = state.backup_count;
    const { table: map } = state;
    const id = namesOf(map.members);
    const before = isSame ? this.assignments : [];
    const assignments = map.owners.map((owner, p) => {
      const replicas = (map.backups[p] ?? []).map(id);
      const wanted = map.wanted[p]?.map(id) ?? replicas;
      return {
        owner: id(owner),
        replicas,
        term: map.terms[p] ?? 0,
        incoming: id(map.incoming[p] ?? -1),
        wanted,
      };
    });
    // Owner changes that happened while disconnected are shown like any others.
    if (before.length === assignments.length)
      for (const [p, assignment] of assignments.entries()) this.#noteOwner(p, before[p], assignment);
    this.assignments = assignments;
    this.epoch = map.epoch;
    this.coordinator = map.coordinator;
    this.featureLevel = map.feature_level;
    this.members = map.members;
    this.clients = state.clients;
    this.warnings = state.warnings;
    assignIdentities(map.members.map(({ id: name }) => name));
    this.#advance();
    backfill(this.hitRatios, state.hit_ratios);
    for (const [node, columns] of Object.entries(state.histories)) {
      const memoryMax = state.samples[node]?.memory_max_bytes ?? 0;
      const own = this.#historyOf(node);
      const fill = (/** @type {Plotted} */ name, /** @type {readonly (number | null)[]} */ values) =>
        backfill(own[name], values);
      fill("load", columns.executed_per_second);
      fill("evicted_per_second", columns.evicted_per_second);
      fill("errors_per_second", columns.errors_per_second);
      fill("hit_ratio", columns.hit_ratio);
      fill("latency_p99_seconds", columns.latency_p99_seconds);
      fill(
        "memory_share",
        columns.memory_bytes.map((bytes) => (bytes === null ? null : share(bytes, memoryMax))),
      );
    }
    this.samples = byNode(state.samples);
    this.sampledAtMs = Date.now();
    this.isStale = false;
    this.events = [...state.events].reverse().slice(0, eventsMax);
    this.version = {
      map: this.version.map + 1,
      samples: this.version.samples + 1,
      events: this.version.events + 1,
    };
  }

  /**
   * Applies a change of the partition map. Returns false if an earlier one was missed, so that the full state
   * is needed.
   * @param {MapChange} change
   */
  change(change) {
    if (change.previous !== this.epoch) return false;
    const id = namesOf(change.members);
    for (const [p, owner, replicas, term, incoming, wanted] of change.rows) {
      const assignment = {
        owner: id(owner),
        replicas: replicas.map(id),
        term,
        incoming: id(incoming),
        wanted: wanted.map(id),
      };
      this.#noteOwner(p, this.assignments[p], assignment);
      this.assignments[p] = assignment;
    }
    this.epoch = change.epoch;
    this.coordinator = change.coordinator;
    this.featureLevel = change.feature_level;
    this.members = change.members;
    this.version.map++;
    return true;
  }

  /** @param {Samples} samples */
  sample(samples) {
    this.samples = byNode(samples);
    this.sampledAtMs = Date.now();
    const hitRatio = this.hitRatios.at(-1) ?? null;
    this.#advance();
    // The cluster's ratio for this second follows in a separate event.
    this.sampleHitRatio(hitRatio);
    for (const [node, sample] of Object.entries(samples)) {
      const own = this.#historyOf(node);
      const last = historySeconds - 1;
      own.load[last] = loadOf(sample);
      own.evicted_per_second[last] = sample.evicted_per_second;
      own.errors_per_second[last] = sample.errors_per_second;
      own.hit_ratio[last] = sample.hit_ratio;
      own.latency_p99_seconds[last] = sample.latency_p99_seconds;
      own.memory_share[last] = share(sample.memory_bytes, sample.memory_max_bytes);
      for (const name of plotted) closeGap(own[name]);
    }
    this.version.samples++;
  }

  /** @param {number | null} ratio */
  sampleHitRatio(ratio) {
    this.hitRatios[historySeconds - 1] = ratio;
    closeGap(this.hitRatios);
    this.version.samples++;
  }

  /** Drops the samples, so that no view can show them as current. */
  expire() {
    this.isStale = this.clusterName !== "";
    this.samples = byNode({});
    this.version.samples++;
  }

  /** Without samples, nothing else moves the time series away from "now". */
  scrollIfStale() {
    if (!this.isStale) return;
    this.#advance();
    this.version.samples++;
  }

  /** @param {readonly ClusterEvent[]} events */
  addEvents(events) {
    for (const event of events) {
      const known = this.events.findIndex(({ id }) => id === event.id);
      if (known >= 0) this.events.splice(known, 1);
      this.events.unshift(event);
    }
    this.events.sort((a, b) => b.at_ms - a.at_ms);
    this.events.length = Math.min(this.events.length, eventsMax);
    this.version.events++;
  }

  /** The distinct releases of the members. */
  releases() {
    return [...new Set(this.members.map(({ release }) => release))].sort();
  }

  /** @param {string} id */
  member(id) {
    return this.members.find((member) => member.id === id);
  }

  /** How many partitions a node owns, and how many replicas it holds. @param {string} id */
  holdings(id) {
    this.#count();
    return this.#counts.get(id) ?? { owned: 0, replicas: 0 };
  }

  /**
   * Pairs of a disk count and the number of partitions stored on that many disks, in ascending order. Empty
   * if no node has a disk.
   */
  onDisks() {
    this.#count();
    return [...this.#onDisks].sort(([a], [b]) => a - b);
  }

  /** The nodes that store the partition on disk. @param {Assignment} assignment */
  disksOf({ owner, replicas }) {
    return [owner, ...replicas].filter((id) => this.member(id)?.disk);
  }

  #count() {
    if (this.#countedFor === this.version.map) return;
    this.#countedFor = this.version.map;
    this.#counts.clear();
    this.#onDisks.clear();
    const countsOf = (/** @type {string} */ node) => {
      let counts = this.#counts.get(node);
      counts ??= { owned: 0, replicas: 0 };
      this.#counts.set(node, counts);
      return counts;
    };
    const withDisk = new Set(this.members.filter(({ disk }) => disk).map(({ id }) => id));
    for (const { owner, replicas } of this.assignments) {
      countsOf(owner).owned++;
      let disks = withDisk.has(owner) ? 1 : 0;
      for (const replica of replicas) {
        countsOf(replica).replicas++;
        if (withDisk.has(replica)) disks++;
      }
      if (withDisk.size > 0) this.#onDisks.set(disks, (this.#onDisks.get(disks) ?? 0) + 1);
    }
  }

  /**
   * Ongoing and recently finished moves, grouped by source and target node.
   * @returns {(Move & { isOver: boolean })[]}
   */
  moves() {
    /** @type {Map<string, Move & { isOver: boolean }>} */
    const moves = new Map();
    const add = (
      /** @type {string} */ from,
      /** @type {string} */ to,
      /** @type {number} */ count,
      /** @type {boolean} */ isOver,
    ) => {
      const key = `${from} ${to}`;
      const move = moves.get(key);
      if (move === undefined) moves.set(key, { from, to, count, atMs: 0, isOver });
      else {
        move.count += count;
        move.isOver &&= isOver;
      }
    };
    for (const { owner, incoming } of this.assignments)
      if (incoming !== "" && owner !== "") add(owner, incoming, 1, false);
    const nowMs = performance.now();
    this.pastMoves = this.pastMoves.filter(({ atMs }) => nowMs - atMs < afterglowMs);
    for (const { from, to, count } of this.pastMoves) add(from, to, count, true);
    return [...moves.values()].sort((a, b) => b.count - a.count);
  }

  /** @param {number} p @param {Assignment | undefined} was @param {Assignment} assignment */
  #noteOwner(p, was, assignment) {
    if (was === undefined || was.owner === assignment.owner || was.owner === "") return;
    const atMs = performance.now();
    this.changedAtMs.set(p, atMs);
    const move = this.pastMoves.find(({ from, to }) => from === was.owner && to === assignment.owner);
    if (move === undefined) this.pastMoves.push({ from: was.owner, to: assignment.owner, count: 1, atMs });
    else {
      move.count++;
      move.atMs = atMs;
    }
  }

  /** @param {string} node */
  #historyOf(node) {
    let own = this.history.get(node);
    if (own === undefined) {
      own = {
        load: emptySeries(),
        evicted_per_second: emptySeries(),
        errors_per_second: emptySeries(),
        memory_share: emptySeries(),
        hit_ratio: emptySeries(),
        latency_p99_seconds: emptySeries(),
      };
      this.history.set(node, own);
    }
    return own;
  }

  /** Shifts all time series to the current second, and drops former members that have no values left. */
  #advance() {
    const second = Math.floor(Date.now() / 1000);
    const steps = Math.min(Math.max(second - this.second, 0), historySeconds);
    this.second = Math.max(second, this.second);
    if (steps === 0) return;
    const shift = (/** @type {(number | null)[]} */ values) => values.copyWithin(0, steps).fill(null, -steps);
    shift(this.hitRatios);
    const present = new Set(this.members.map(({ id }) => id));
    for (const [node, own] of this.history) {
      for (const name of plotted) shift(own[name]);
      if (!present.has(node) && own.memory_share.every((value) => value === null)) this.history.delete(node);
    }
  }
}

/** Operations executed per second. @param {NodeSample | undefined} sample */
export function loadOf(sample) {
  return sample?.executed_per_second ?? null;
}

/** @returns {(number | null)[]} */
function emptySeries() {
  return new Array(historySeconds).fill(null);
}

/** Fills the gaps of a time series from a history that ends now. @param {(number | null)[]} series @param {readonly (number | null)[]} values */
function backfill(series, values) {
  values.slice(-historySeconds).forEach((value, i, { length }) => {
    series[historySeconds - length + i] ??= value;
  });
}

/**
 * Samples arrive only roughly once per second, so skipped seconds take the next sample's value.
 * @param {(number | null)[]} values
 */
function closeGap(values) {
  const last = values.length - 1;
  const before = values.findLastIndex((value, i) => i < last && value !== null);
  if (before >= 0 && last - before <= gapSecondsMax) values.fill(values[last] ?? null, before + 1, last);
}

/** @param {number} bytes @param {number} maxBytes */
function share(bytes, maxBytes) {
  return maxBytes > 0 ? bytes / maxBytes : null;
}

/** @param {readonly Member[]} members @returns {(place: number) => string} */
function namesOf(members) {
  return (place) => members[place]?.id ?? "";
}

/**
 * Whether a partition has no live owner, has too few replicas, or is healthy.
 * @param {Assignment} assignment @param {ReadonlySet<string>} living @returns {"unowned" | "few" | "whole"}
 */
export function stateOfAssignment(assignment, living) {
  if (!living.has(assignment.owner)) return "unowned";
  const replicas = assignment.replicas.filter((id) => living.has(id)).length;
  return replicas < assignment.wanted.length ? "few" : "whole";
}

/** @param {readonly Member[]} members @returns {Set<string>} */
export function livingIds(members) {
  return new Set(members.filter(({ dead }) => dead === "").map(({ id }) => id));
}

/**
 * Copies the samples to an object without a prototype, because a node may be named like an inherited
 * property.
 * @param {Samples} samples @returns {Samples}
 */
function byNode(samples) {
  return Object.assign(Object.create(null), samples);
}
