/**
 * The members that an operator has removed with `ringcache remove`. The request travels through the coordination store,
 * because no other node may be able to reach the member. The member then leaves by itself: overwriting its record would
 * let others take over while its lease still holds.
 */
import type { Bucket, Watch } from "../../coordination/coordination.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { isSameProcess } from "./incarnation.ts";

/** The ring bucket's key for the removed incarnations. */
export const removedKey = "removed";
const incarnationsMax = 256;

export class RemovedMembers {
  #incarnations: readonly string[] = [];
  readonly #watch: Watch;

  constructor(bucket: Bucket, changed: () => void) {
    this.#watch = bucket.watch({
      change: ({ key, value }) => {
        if (key !== removedKey) return;
        this.#incarnations = decode(value);
        changed();
      },
      lost() {},
    });
  }

  includes({ incarnation }: PeerIdentity): boolean {
    return this.#incarnations.some((removed) => isSameProcess(removed, incarnation));
  }

  stop(): void {
    this.#watch.stop();
  }
}

/** The value of {@link removedKey} with these members added. */
export function withRemoved(before: Uint8Array | undefined, members: readonly PeerIdentity[]): Uint8Array {
  const all = new Set([...decode(before), ...members.map(({ incarnation }) => incarnation)]);
  return Buffer.from(JSON.stringify({ incarnations: [...all].slice(-incarnationsMax) }));
}

function decode(value: Uint8Array | undefined): string[] {
  try {
    const { incarnations } = JSON.parse(Buffer.from(value ?? []).toString("utf8")) as {
      incarnations: unknown[];
    };
    return incarnations.filter((one) => typeof one === "string");
  } catch {
    return [];
  }
}
