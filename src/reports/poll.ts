/** Asks every member and client for a report. Clients have no links to each other, so a client asks them through a member. */
import { livingMembers } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";

const relayMethod = "cache.pollClients";
/** A second member is tried for the clients that the first one did not reach. */
const relaysMax = 2;
export const answerMsMax = 800;
const relayMsMax = answerMsMax + 400;

export interface Question {
  readonly method: string;
  readonly payload?: unknown;
}

interface RelayRequest extends Question {
  readonly clients: readonly string[];
}

export interface Poll<T> {
  /** By node id. */
  readonly answers: ReadonlyMap<string, T>;
  /** Nodes that failed or did not answer in time. */
  readonly missing: readonly string[];
}

type Answers<T> = (readonly [node: string, answer: T])[];

export function servePolls(ring: Ring): void {
  ring.handle<RelayRequest, Answers<unknown>>(relayMethod, (request) => ask(ring, request.clients, request));
}

/** This node first, then the living members and the clients. */
export function nodesOf(ring: Ring): string[] {
  return [...new Set([ring.nodeId, ...[...livingMembers(ring.map), ...ring.clients].map(({ id }) => id)])];
}

/** Never rejects. The question must be safe to ask twice. */
export async function poll<T>(ring: Ring, question: Question, nodes: readonly string[]): Promise<Poll<T>> {
  const unlinked = new Set(ring.isClient ? ring.clients.map(({ id }) => id) : []);
  unlinked.delete(ring.nodeId);
  const linked = nodes.filter((node) => !unlinked.has(node));
  const relayed = nodes.filter((node) => unlinked.has(node));
  const parts = await Promise.all([
    ask<T>(ring, linked, question),
    askThroughMembers<T>(ring, relayed, question),
  ]);
  const answers = new Map(parts.flat());
  return { answers, missing: nodes.filter((node) => !answers.has(node)) };
}

async function ask<T>(
  ring: Ring,
  nodes: readonly string[],
  { method, payload }: Question,
): Promise<Answers<T>> {
  const results = await Promise.allSettled(
    nodes.map((node) => ring.call<T>(node, method, payload, answerMsMax)),
  );
  return results.flatMap((result, i) =>
    result.status === "fulfilled" ? [[nodes[i]!, result.value] as const] : [],
  );
}

async function askThroughMembers<T>(
  ring: Ring,
  nodes: readonly string[],
  question: Question,
): Promise<Answers<T>> {
  const answers = new Map<string, T>();
  for (const { id } of livingMembers(ring.map).slice(0, relaysMax)) {
    const clients = nodes.filter((node) => !answers.has(node));
    if (clients.length === 0) break;
    const request: RelayRequest = { ...question, clients };
    const relayed = await ring.call<Answers<T>>(id, relayMethod, request, relayMsMax).catch(() => []);
    for (const [node, answer] of relayed) answers.set(node, answer);
  }
  return [...answers];
}
