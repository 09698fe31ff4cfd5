/** The CLUSTER commands, which cluster-aware clients use to find the owners of keys. */

import { keySizeBytesMax } from "../../../engine/keyspace/limits.ts";
import { livingMembers } from "../../../ring/partition-map/partition-map.ts";
import { partitionOf, slotCount, slotOf, slotRange } from "../../../ring/partition-map/slots.ts";
import {
  announcedMasters,
  type Master,
  nodeIdOf,
  rangesOf,
  servedRanges,
  splitAddress,
} from "../../cluster/cluster-map.ts";
import type { RingView } from "../../cluster/ring-view.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { longKey } from "../../registry/stored-keys.ts";
import { numberOf } from "../../resp/numbers.ts";
import { keysInSlot } from "./slot-scan.ts";

/**
 * Redis's cluster bus port is the client port plus this offset. There is no bus here, but some clients expect
 * the number.
 */
const busPortOffset = 10_000;

const disabled = "ERR This instance has cluster support disabled";

/** Both the plain port and the cluster port report the topology, so a client can discover the cluster from either. */
/** For a preconfigured or imported connection, RedisInsight tries cluster mode first, and would then have one database. */
function isInsightAtPlainPort({ session, isClusterAware }: Call): boolean {
  return !isClusterAware && session.name.startsWith("redisinsight-");
}

function clustered(answer: (call: Call, ring: RingView) => void): Handler {
  return (call) => {
    const { ring, clusterPort } = call.context;
    if (clusterPort === undefined || isInsightAtPlainPort(call)) call.error(disabled);
    else if (ring === undefined) call.error("CLUSTERDOWN The cluster is down");
    else answer(call, ring);
  };
}

/** A command that only cluster clients send. */
function forClusterClient(answer: (call: Call, ring: RingView) => void): Handler {
  return clustered((call, ring) => {
    // A redirect would take the client to database 0.
    if (call.context.detectsClusterClients && call.database === 0) call.session.isClusterAware = true;
    call.session.hasSentClusterCommand = true;
    answer(call, ring);
  });
}

/**
 * READONLY, READWRITE and ASKING do nothing: there are no Redis replicas to read from, and no Redis-style
 * slot migrations.
 */
const accepted = forClusterClient((call) => call.ok());

/** On the cluster port, a node reports only its own keys. */
function isElsewhere({ session, context: { ring, mastership } }: Call, slot: number): boolean {
  return session.isOnClusterPort && !mastership!.serves(partitionOf(slot, ring!.map.assignments.length));
}

function slots(call: Call, ring: RingView): void {
  const { out } = call;
  const ranges = servedRanges(ring.map);
  out.array(ranges.length);
  for (const { first, last, master } of ranges) {
    const { host, port } = splitAddress(master.redisCluster);
    out.array(3);
    out.integer(first);
    out.integer(last);
    out.array(4);
    out.text(host);
    out.integer(port);
    out.text(nodeIdOf(master.id));
    out.map(0);
  }
  call.end();
}

function noElements(call: Call): void {
  call.out.array(0);
  call.end();
}

function replicas(call: Call, ring: RingView): void {
  const id = call.args[2]!.toString("latin1");
  if (announcedMasters(ring.map).some((member) => nodeIdOf(member.id) === id)) noElements(call);
  else {
    call.out.errorLatin1(`ERR Unknown node ${id}`);
    call.end();
  }
}

function shards(call: Call, ring: RingView): void {
  const { out } = call;
  const ranges = servedRanges(ring.map);
  const members = announcedMasters(ring.map);
  out.array(members.length);
  for (const member of members) {
    const owned = rangesOf(ranges, member);
    out.map(2);
    out.text("slots");
    out.array(2 * owned.length);
    for (const { first, last } of owned) {
      out.integer(first);
      out.integer(last);
    }
    out.text("nodes");
    out.array(1);
    out.map(7);
    const { host, port } = splitAddress(member.redisCluster);
    for (const [name, value] of Object.entries({
      id: nodeIdOf(member.id),
      port,
      ip: host,
      endpoint: host,
      role: "master",
      "replication-offset": 0,
      health: "online",
    })) {
      out.text(name);
      if (typeof value === "number") out.integer(value);
      else out.text(value);
    }
  }
  call.end();
}

function nodes(call: Call, ring: RingView): void {
  const ranges = servedRanges(ring.map);
  const line = (member: Master): string => {
    const { host, port } = splitAddress(member.redisCluster);
    const flags = member.id === ring.nodeId ? "myself,master" : "master";
    const owned = rangesOf(ranges, member).map(({ first, last }) =>
      first === last ? first : `${first}-${last}`,
    );
    const { epoch } = ring.map;
    const fields = [
      nodeIdOf(member.id),
      `${host}:${port}@${port + busPortOffset}`,
      flags,
      "-",
      0,
      0,
      epoch,
      "connected",
    ];
    return `${[...fields, ...owned].join(" ")}\n`;
  };
  call.out.verbatim(announcedMasters(ring.map).map(line).join(""));
  call.end();
}

function unownedSlots(map: RingView["map"]): number {
  const living = new Set(livingMembers(map).map(({ id }) => id));
  return map.assignments.reduce((sum, { owner }, partition) => {
    const [first, last] = slotRange(partition, map.assignments.length);
    return living.has(owner) ? sum : sum + last - first + 1;
  }, 0);
}

/**
 * Failed slots leave the state `ok`, as in Redis with `cluster-require-full-coverage no`. That state is
 * omitted for plain clients, because RedisInsight would switch to cluster mode. An error instead would fail
 * the ready check of ioredis.
 */
function info(call: Call, { map }: RingView): void {
  const isClusterClient = call.isClusterAware || call.session.hasSentClusterCommand;
  const ranges = servedRanges(map);
  const assigned = ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);
  const failed = Math.min(unownedSlots(map), assigned);
  const fields = {
    ...(assigned < slotCount ? { cluster_state: "fail" } : isClusterClient && { cluster_state: "ok" }),
    cluster_slots_assigned: assigned,
    cluster_slots_ok: assigned - failed,
    cluster_slots_pfail: 0,
    cluster_slots_fail: failed,
    cluster_known_nodes: announcedMasters(map).length,
    cluster_size: new Set(ranges.map(({ master }) => master)).size,
    cluster_current_epoch: map.epoch,
    cluster_my_epoch: map.epoch,
  };
  call.out.verbatim(
    Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join(""),
  );
  call.end();
}

export const clusterCommands = defineCommands("cluster", {
  "cluster|slots": {
    summary: "Describes the topology, grouped by slot range",
    since: "3.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: forClusterClient(slots),
  },
  "cluster|shards": {
    summary: "Describes the topology, grouped by shard",
    since: "7.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: forClusterClient(shards),
  },
  "cluster|nodes": {
    summary: "Describes each node's address and slots, one per line",
    since: "3.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: forClusterClient(nodes),
  },
  "cluster|info": {
    summary: "Reports cluster health, size and slot coverage",
    since: "3.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: clustered(info),
  },
  "cluster|myid": {
    summary: "Reports this node's ID as listed in CLUSTER NODES",
    since: "3.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    handle: clustered((call, ring) => call.text(nodeIdOf(ring.nodeId))),
  },
  "cluster|myshardid": {
    summary: "Identifies the shard this node serves",
    since: "7.2.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: clustered((call, ring) => call.text(nodeIdOf(ring.nodeId))),
  },
  "cluster|replicas": {
    summary: "Reports which nodes are advertised as a node's replicas",
    syntax: "<node-id>",
    since: "5.0.0",
    arity: 3,
    flags: "admin stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output",
    handle: clustered(replicas),
  },
  "cluster|slaves": {
    summary: "Older name of CLUSTER REPLICAS",
    syntax: "<node-id>",
    since: "3.0.0",
    arity: 3,
    flags: "admin stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output",
    handle: clustered(replicas),
  },
  "cluster|links": {
    summary: "Always empty: there is no cluster bus",
    since: "7.0.0",
    arity: 2,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    handle: clustered(noElements),
  },
  "cluster|keyslot": {
    summary: "Computes which slot a key belongs to",
    syntax: "<key>",
    since: "3.0.0",
    arity: 3,
    flags: "stale",
    categories: "slow",
    handle: clustered((call) => {
      const key = call.args[2]!;
      if (key.length > keySizeBytesMax) call.error(longKey);
      else call.integer(slotOf(key));
    }),
  },
  "cluster|countkeysinslot": {
    summary: "Counts this node's keys in one slot",
    syntax: "<slot>",
    since: "3.0.0",
    arity: 3,
    flags: "stale",
    categories: "slow",
    runsAlone: true,
    handle: clustered((call) => {
      const slot = numberOf(call.args[2]!);
      if (slot === undefined) {
        call.error("ERR value is not an integer or out of range");
        return;
      }
      if (slot < 0 || slot >= slotCount) {
        call.error("ERR Invalid slot");
        return;
      }
      if (isElsewhere(call, slot)) {
        call.integer(0);
        return;
      }
      keysInSlot(call, slot, Number.MAX_SAFE_INTEGER, false, (error, found) => {
        if (error !== undefined) call.fail(error);
        else call.integer(found.count);
      });
    }),
  },
  "cluster|getkeysinslot": {
    summary: "Lists this node's keys in one slot, up to a limit",
    syntax: "<slot> <count>",
    since: "3.0.0",
    arity: 4,
    flags: "stale",
    categories: "slow",
    tips: "nondeterministic_output",
    runsAlone: true,
    needsAllKeys: true,
    handle: clustered((call) => {
      const slot = numberOf(call.args[2]!);
      const count = numberOf(call.args[3]!);
      if (slot === undefined || count === undefined) {
        call.error("ERR value is not an integer or out of range");
        return;
      }
      if (slot < 0 || slot >= slotCount || count < 0) {
        call.error("ERR Invalid slot or number of keys");
        return;
      }
      if (isElsewhere(call, slot)) {
        noElements(call);
        return;
      }
      keysInSlot(call, slot, count, true, (error, { keys }) => {
        if (error !== undefined) {
          call.fail(error);
          return;
        }
        call.out.array(keys.length);
        for (const key of keys) call.out.bulk(key);
        call.end();
      });
    }),
  },
  readonly: {
    summary: "Accepted for cluster clients; has no effect",
    since: "3.0.0",
    arity: 1,
    flags: "loading stale fast",
    categories: "fast connection",
    handle: accepted,
  },
  readwrite: {
    summary: "Accepted for cluster clients; has no effect",
    since: "3.0.0",
    arity: 1,
    flags: "loading stale fast",
    categories: "fast connection",
    handle: accepted,
  },
  asking: {
    summary: "Accepted for cluster clients; has no effect",
    since: "3.0.0",
    arity: 1,
    flags: "fast",
    categories: "fast connection",
    handle: accepted,
  },
});
