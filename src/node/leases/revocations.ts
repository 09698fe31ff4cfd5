/** Makes a reader stop using something, even if it doesn't answer: its sponsors deliver a note with its next lease. */
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { PeerAddress } from "../../peers/messages.ts";
import { hasNoAddress } from "../../peers/return-calls.ts";
import { isListedAlive, livingMembers, type Member } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { driftFactor, leaseExpiryMs, noteAfterMs } from "../protocol/leases.ts";
import { type AddressedNote, decodeGrant, encodeNote } from "./lease-wire.ts";
import type { Sponsor } from "./sponsor.ts";

const callTimeoutMs = 1_000;
const retryMs = 100;

/** A message that a reader has neither acknowledged nor outlived. */
interface Wait {
  readonly reader: PeerAddress;
  end(): void;
}

export class Revocations {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #sponsor: Sponsor;
  readonly #waits = new Set<Wait>();
  #departed: ReadonlySet<string> = new Set();

  constructor(ring: Ring, runtime: Runtime, sponsor: Sponsor) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#sponsor = sponsor;
    ring.on("map", () => this.#review());
    ring.on("clients", () => this.#review());
  }

  /** Whether the reader can no longer have a lease. A member must have been in this node's map. */
  hasDeparted(reader: PeerAddress): boolean {
    return hasNoAddress(reader)
      ? this.#departed.has(reader.incarnation)
      : !isListedAlive(this.#ring.map, reader);
  }

  /** Resolves when no lease from these sponsors lacks the note, or `isWanted` has become false. */
  async note(note: AddressedNote, sponsors: readonly Member[], isWanted: () => boolean): Promise<void> {
    const payload = encodeNote(note);
    const expiryAt = async (sponsor: Member): Promise<void> => {
      if (sponsor.incarnation === this.#ring.incarnation)
        return sleep(this.#runtime, this.#sponsor.add(note));
      const reply = await this.#ask(sponsor, PeerKind.note, payload, isWanted);
      // The last leases of a sponsor outlast the proof of its crash.
      await sleep(
        this.#runtime,
        reply === undefined ? leaseExpiryMs : decodeGrant(reply).leaseMs * driftFactor,
      );
    };
    await Promise.all(sponsors.map(expiryAt));
  }

  /**
   * Sends a message that ends the reads of these partitions, to a reader whose sponsors are unknown. Resolves when the reader
   * has acknowledged it or departed, or when no lease from any member lacks a note to the same effect.
   */
  revoke(reader: PeerAddress, partitions: readonly number[], message: Buffer): Promise<void> {
    const [ring, runtime] = [this.#ring, this.#runtime];
    return new Promise((resolve) => {
      const isWanted = (): boolean => this.#waits.has(wait);
      const timer = runtime.after(noteAfterMs, () => {
        const note = { reader: reader.incarnation, sessions: [], partitions };
        const members = livingMembers(ring.map).filter(({ id }) => id !== reader.id);
        // A sponsor may have departed just before.
        const departed = sleep(runtime, leaseExpiryMs - noteAfterMs);
        void Promise.all([this.note(note, members, isWanted), departed]).then(wait.end);
      });
      const end = (): void => {
        this.#waits.delete(wait);
        timer.cancel();
        resolve();
      };
      const wait: Wait = { reader, end };
      this.#waits.add(wait);
      void this.#ask(reader, PeerKind.near, message, isWanted).then(end);
    });
  }

  close(): void {
    for (const wait of this.#waits) wait.end();
  }

  /** Repeats the call until it is answered. Undefined if the receiver has departed, or the answer is no longer wanted. */
  async #ask(
    to: PeerAddress,
    kind: number,
    payload: Buffer,
    isWanted: () => boolean,
  ): Promise<Buffer | undefined> {
    while (isWanted() && !this.hasDeparted(to)) {
      const answer = await new Promise<Buffer | undefined>((resolve) =>
        this.#ring.relay.call(to as Member, kind, payload, callTimeoutMs, {
          reply: (bytes) => resolve(Buffer.from(bytes)),
          failed: () => resolve(undefined),
        }),
      );
      if (answer !== undefined) return answer;
      await sleep(this.#runtime, retryMs);
    }
    return undefined;
  }

  #review(): void {
    this.#departed = this.#ring.departed();
    for (const wait of this.#waits) if (this.hasDeparted(wait.reader)) wait.end();
  }
}
