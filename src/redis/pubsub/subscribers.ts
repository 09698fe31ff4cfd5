/** The queries that nodes send each other for PUBSUB, and how a node answers them. */

import type { Scheduler } from "../../base/scheduler.ts";
import { globOf, globWork } from "../../input/glob.ts";

/** A node that doesn't answer within this time is omitted from the result. */
export const answerMsMax = 500;
/** The limit on the names in an answer to another node. Further names are omitted. */
export const namesBytesMax = 1024 * 1024;
/** Limits per chunk on the number of names and on pattern matching work: a fraction of a millisecond. */
const namesPerChunk = 1_024;
const workMax = 256 * 1024;

/** `shards`: sharded channels, which belong to a slot. */
export type Channels = "channels" | "shards";

/** Names are latin-1: a character for each byte. */
export type Question =
  | { readonly about: "channels"; readonly of: Channels; readonly like: string }
  | { readonly about: "subscribers"; readonly of: Channels; readonly names: readonly string[] }
  | { readonly about: "patterns" };

/** Topic names, or the subscriber count of each requested channel. */
export type Counts = readonly (string | number)[];

type Topics = ReadonlyMap<string, ReadonlySet<unknown>>;

/** Answers a query from this node's topics. Long lists are scanned in chunks. */
export async function answer(
  topics: Readonly<Record<Channels | "patterns", Topics>>,
  question: Question,
  scheduler: Scheduler,
  bytesMax: number = Number.POSITIVE_INFINITY,
): Promise<Counts> {
  if (question.about === "patterns") return find(topics.patterns, "", scheduler, bytesMax);
  const channels = topics[question.of];
  if (question.about === "channels") return find(channels, question.like, scheduler, bytesMax);
  return question.names.map((name) => channels.get(name)?.size ?? 0);
}

/** A topic that is removed and added again during the scan may be listed twice. */
function find(topics: Topics, like: string, scheduler: Scheduler, bytesMax: number): Promise<string[]> {
  const pattern = Buffer.from(like, "latin1");
  const matches = globOf(pattern);
  const names = topics.keys();
  const found: string[] = [];
  let leftBytes = bytesMax;
  const scanChunk = (): boolean => {
    let work = 0;
    for (let i = 0; i < namesPerChunk && work < workMax; i++) {
      const { done, value: name } = names.next();
      if (done === true) return true;
      work += globWork(pattern, name.length);
      if (!matches(Buffer.from(name, "latin1"))) continue;
      leftBytes -= name.length;
      if (leftBytes < 0) return true;
      found.push(name);
    }
    return false;
  };
  return new Promise((resolve, reject) => {
    const scheduleChunk = (): void =>
      scheduler.run(found, () => (scanChunk() ? resolve(found) : scheduleChunk()), reject);
    scheduleChunk();
  });
}
