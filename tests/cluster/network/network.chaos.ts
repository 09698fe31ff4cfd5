/**
 * A node is cut off by a network that drops packets silently or sends misleading resets. Needs network
 * namespaces.
 */
import { expect, type TestContext, test } from "vitest";
import type { StatusReport } from "../../../src/reports/report.ts";
import type { Endpoint } from "../../support/chaos/load.ts";
import { Network, whyNoNetwork } from "../../support/chaos/network.ts";
import { lightLoad, onStage, pause, type Stage } from "../../support/chaos/stage.ts";
import { eventually, type NodeProcess } from "../../support/processes/node-process.ts";

const machines = ["nats", "node-1", "node-2", "node-3", "node-4"];
/**
 * Long enough for all leases and peer leases to expire, for failure detection to finish, and for clients to
 * run without the node for a while.
 */
const cutMs = 12_000;
/**
 * Only distinguishes a hung partition from a busy machine. An operation that waits too long already counts as
 * an error.
 */
const gapMsMax = 15_000;
/** Allows for TCP's exponential retransmission backoff. */
const healedMsMax = 40_000;

async function inNetwork(
  context: TestContext,
  title: string,
  faults: (stage: Stage, network: Network) => Promise<readonly NodeProcess[]>,
): Promise<void> {
  const why = whyNoNetwork();
  if (why !== undefined) context.skip(why);
  const network = new Network(machines);
  try {
    await onStage({ title, ...lightLoad, gapMsMax, network }, (stage) => faults(stage, network));
  } finally {
    network.remove();
  }
}

interface Case {
  readonly title: string;
  /** Cuts `victim` off from `peers`. Returns a function that heals the cut. */
  readonly begin: (network: Network, victim: string, peers: readonly string[]) => () => void;
}

/** Drops all packets from the first machine of each pair to the second. */
function cut(network: Network, ...pairs: readonly (readonly [from: string, to: string])[]): () => void {
  for (const [from, to] of pairs) network.cut(from, to);
  return () => {
    for (const [from, to] of pairs) network.heal(from, to);
  };
}

/** Answers packets from the `from` machines with a TCP reset, as if the port were closed. */
function reject(network: Network, victim: string, from: readonly string[]): () => void {
  network.reject(victim, from);
  return () => network.accept(victim);
}

const cases: readonly Case[] = [
  {
    title: "a node is cut off from its peers only",
    begin: (network, victim, peers) =>
      cut(network, ...peers.flatMap((peer) => [[victim, peer] as const, [peer, victim] as const])),
  },
  {
    title: "a node is cut off from NATS only",
    begin: (network, victim) => cut(network, [victim, "nats"], ["nats", victim]),
  },
  {
    title: "packets from a node to its peers are dropped",
    begin: (network, victim, peers) => cut(network, ...peers.map((peer) => [victim, peer] as const)),
  },
  {
    title: "packets to a node from its peers are dropped",
    begin: (network, victim, peers) => cut(network, ...peers.map((peer) => [peer, victim] as const)),
  },
  {
    title: "a firewall rejects traffic to a node from its peers",
    begin: (network, victim, peers) => reject(network, victim, peers),
  },
  {
    title: "a firewall rejects all traffic to a node, including from NATS",
    begin: (network, victim, peers) => reject(network, victim, [...peers, "nats"]),
  },
];

/** Cuts the node off for a while, then expects it to own partitions again. */
async function cutOff(stage: Stage, network: Network, victim: Endpoint, begin: Case["begin"]): Promise<void> {
  const [observer] = stage.others(victim);
  const owns = async (): Promise<number> =>
    (await observer!.node.stats()).ring.partitions_by_node[victim.id] ?? 0;
  victim.state = "failing";
  const end = begin(
    network,
    victim.id,
    stage.others(victim).map(({ id }) => id),
  );
  // A node that is cut off looks like a slow one at first, so operations may reach their deadline until it is
  // detected.
  stage.load.timeoutsAllowedUntilMs = Number.POSITIVE_INFINITY;
  const moved = async (): Promise<void> => {
    await eventually(owns, (count) => count === 0, `${victim.id} owns nothing any more`, cutMs);
    stage.load.timeoutsAllowedUntilMs = performance.now();
  };
  await Promise.all([pause(cutMs), moved()]);
  end();
  await eventually(owns, (count) => count > 0, `${victim.id} owns partitions again`, healedMsMax);
  victim.state = "open";
  // The process never exited, so no node may have declared it dead before its lease expired.
  const deaths = stage.nodes.flatMap((node) => node.events("node-died"));
  expect(deaths.filter(({ proof }) => proof === "process")).toEqual([]);
}

for (const { title, begin } of cases) {
  test.concurrent(title, async (context) => {
    await inNetwork(context, title, async (stage, network) => {
      await cutOff(stage, network, await stage.notCoordinator(), begin);
      return stage.nodes;
    });
  });
}

/** The time from both nodes detecting the cut until they have dropped each other as replicas. */
const settleMs = 5_000;
/** Long enough that TCP's retransmission backoff on the old connections exceeds {@link soonMs}. */
const pairCutMs = 14_000;
const soonMs = 5_000;

test.concurrent("two nodes that can't reach each other keep serving and replicating through a third, and reconnect soon after the cut heals", async (context) => {
  const title = "two nodes are cut off from each other only";
  await inNetwork(context, title, async (stage, network) => {
    const [one, other, third] = stage.nodes as [NodeProcess, NodeProcess, NodeProcess];
    const said = (members: number) => (node: NodeProcess) =>
      node.until(
        () =>
          (node.events("unreachable").at(-1)?.members as string[])?.length === members ? true : undefined,
        `${node.id} can't reach ${members} nodes`,
        soonMs,
      );
    stage.load.timeoutsAllowedUntilMs = Number.POSITIVE_INFINITY;
    const end = cut(network, [one.id, other.id], [other.id, one.id]);
    await Promise.all([one, other].map(said(1)));
    await pause(settleMs);
    stage.load.timeoutsAllowedUntilMs = performance.now();
    const isWhole = ({ under_replicated_partitions }: StatusReport): boolean =>
      under_replicated_partitions === 0;
    await Promise.all([
      pause(pairCutMs - settleMs),
      eventually(
        () => third.status(),
        isWhole,
        "no replica is missing, although two nodes can't replicate to each other",
      ),
    ]);
    end();
    await Promise.all([one, other].map(said(0)));
    return stage.nodes;
  });
});
