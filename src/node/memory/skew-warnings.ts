/** What `status` says when one partition holds far more than the others, as when many keys share a hash tag. */
import type { PartitionStore } from "../../storage/partition-store.ts";

/** Evenly spread keys reach this multiple of the average only by chance, and only in partitions below {@link entriesMin}. */
const skewFrom = 10;
const entriesMin = 200;

/** Compares the node's largest owned partition with its other partitions and its replicas. */
export function skewWarnings(
  owned: Iterable<readonly [partition: number, store: PartitionStore]>,
  replicas: { readonly complete: number; readonly entries: number },
): string[] {
  let [partitions, total] = [replicas.complete, replicas.entries];
  let largest = { partition: 0, entries: 0 };
  for (const [partition, { size, fragments }] of owned) {
    const entries = size - fragments;
    partitions++;
    total += entries;
    if (entries > largest.entries) largest = { partition, entries };
  }
  const average = (total - largest.entries) / (partitions - 1);
  if (!(largest.entries >= entriesMin && largest.entries > skewFrom * average)) return [];
  return [
    `partition ${largest.partition} holds over ${skewFrom} times as many entries as the average: keys with the same text between their first braces, such as JSON, share a partition`,
  ];
}
