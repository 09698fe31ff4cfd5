/**
 * Decides whether a joining node may become a member. An unreachable member could neither hold replicas nor
 * hand partitions over. So before a node is added to the map, two members (or all, if there are fewer) must
 * connect to its advertised address, and it must connect back to theirs. If that fails, the coordinator
 * publishes the reason in its own member record and retries later. A check that was merely slow is only logged.
 */

import { EventEmitter } from "node:events";
import { backoff } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { formatAddress } from "../../net/addresses.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { kindMismatchOf, linkMismatchOf, releaseMismatchOf } from "../decisions/compatibility.ts";
import type { Refusal } from "../membership/member-record.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { type Connectivity, isSlow, slowReason } from "./connectivity.ts";

const observersMin = 2;
/** The maximum number of members that test a newcomer before it is refused. */
const observersMax = 5;
const retryDelayMs = backoff({ firstMs: 250, maxMs: 10_000 });
/** A failed check is reported to the newcomer only once the retry backoff has reached this delay. */
const reportFromMs = 1_000;
/** The maximum number of refusals in a member record. The oldest is dropped first. */
const refusalsMax = 8;

export interface AdmissionOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly connectivity: Connectivity;
  self(): Member;
}

export interface AdmissionEvents {
  /** A newcomer can be admitted or checked again, or {@link MemberAdmission.refusals} has changed. */
  changed: [];
}

interface Application {
  state: "waiting" | "checking" | "admitted";
  retries: number;
  /** The last refusal, kept so that the same one is reported only once. */
  why: string;
}

export class MemberAdmission extends EventEmitter<AdmissionEvents> {
  readonly #options: AdmissionOptions;
  /** The admission state of each newcomer, by incarnation. */
  readonly #applications = new Map<string, Application>();
  #refusals: readonly Refusal[] = [];

  constructor(options: AdmissionOptions) {
    super();
    this.#options = options;
  }

  /** The current refusals, to be published in this node's member record. */
  refusals(): readonly Refusal[] {
    return this.#refusals;
  }

  /** Returns `expected` without the newcomers that haven't passed the admission check yet, and starts their checks. */
  admit(expected: readonly Member[], map: PartitionMap): Member[] {
    const isKnown = ({ id, incarnation }: Member): boolean => memberOf(map, id)?.incarnation === incarnation;
    const newcomers = new Set(expected.filter((member) => member.dead === "" && !isKnown(member)));
    const members = expected.filter((member) => member.dead === "" && !newcomers.has(member));
    const incarnations = new Set([...newcomers].map(({ incarnation }) => incarnation));
    for (const incarnation of this.#applications.keys()) {
      if (!incarnations.has(incarnation)) this.#forget(incarnation);
    }
    const present = members.length === 0 ? [this.#options.self()] : members;
    const isAdmitted = (newcomer: Member): boolean =>
      this.#isAdmitted(
        newcomer,
        members,
        releaseMismatchOf(map, newcomer) ||
          linkMismatchOf(map, newcomer) ||
          kindMismatchOf(present, newcomer),
      );
    return expected.filter((member) => !newcomers.has(member) || isAdmitted(member));
  }

  /**
   * `mismatch` says why the newcomer's release, link protection or kind is incompatible with the cluster, or is empty.
   */
  #isAdmitted(newcomer: Member, members: readonly Member[], mismatch: string): boolean {
    const { incarnation } = newcomer;
    const known = this.#applications.get(incarnation);
    if (known !== undefined) {
      // The cluster's requirements may have risen since the check.
      if (known.state === "admitted" && mismatch !== "") known.state = "waiting";
      if (known.state === "waiting") void this.#check(newcomer, known, members, mismatch);
      return known.state === "admitted";
    }
    const { self } = this.#options;
    const isFounder = members.length === 0 && incarnation === self().incarnation;
    const application: Application = {
      state: isFounder ? "admitted" : "waiting",
      retries: 0,
      why: "",
    };
    this.#applications.set(incarnation, application);
    if (!isFounder) void this.#check(newcomer, application, members, mismatch);
    return isFounder;
  }

  async #check(
    newcomer: Member,
    application: Application,
    members: readonly Member[],
    mismatch: string,
  ): Promise<void> {
    application.state = "checking";
    const { log, runtime, self } = this.#options;
    // While there are no members, the founding node acts as the first.
    const present = members.length === 0 ? [self()] : members;
    const why = await (mismatch === "" ? this.#refusalReason(newcomer, present) : mismatch);
    if (this.#applications.get(newcomer.incarnation) !== application) return;
    if (why === "") {
      application.state = "admitted";
      this.#setRefusal(newcomer);
      this.emit("changed");
      return;
    }
    const { id, incarnation } = newcomer;
    const sentence = `${id} was not admitted to the ring: ${why}.`;
    const delayMs = retryDelayMs(application.retries++);
    // Report an incompatibility immediately. A connectivity failure may be transient, as when the observer has
    // just died.
    if (sentence !== application.why && (mismatch !== "" || delayMs >= reportFromMs)) {
      log.warn({ event: "member-refused", member: id, address: formatAddress(newcomer) }, sentence);
      this.#setRefusal(newcomer, isSlow(why) ? undefined : { incarnation, why: sentence });
      this.emit("changed");
      application.why = sentence;
    }
    runtime.after(delayMs, () => {
      application.state = "waiting";
      this.emit("changed");
    });
  }

  /**
   * Returns the reason for refusal, or an empty string once enough members have tested the newcomer. This
   * node tests first if it is a member, then others in random order.
   */
  async #refusalReason(newcomer: Member, members: readonly Member[]): Promise<string> {
    const { connectivity, runtime, self } = this.#options;
    const own = self().incarnation;
    const rank = new Map(
      members.map(({ incarnation }) => [incarnation, incarnation === own ? -1 : runtime.random()]),
    );
    const asked = [...members]
      .sort((a, b) => rank.get(a.incarnation)! - rank.get(b.incarnation)!)
      .slice(0, observersMax);
    const ask = (member: Member): Promise<string> =>
      connectivity
        .checkFrom(member, newcomer)
        .catch(
          (error: unknown) =>
            `the connectivity check could not be requested from ${member.id} (${messageOf(error)}). ${connectivity.advice(newcomer, member)}`,
        );
    const wanted = Math.min(observersMin, members.length);
    const reasons: string[] = [];
    let passed = 0;
    while (passed < wanted && asked.length > 0) {
      const round = asked.splice(0, wanted - passed);
      const answers = await Promise.all(round.map(ask));
      for (const answer of answers) {
        if (answer === "") passed++;
        else reasons.push(answer);
      }
      // More observers would only add handshakes to a slow newcomer's work.
      if (answers.includes(slowReason(newcomer))) return slowReason(newcomer);
    }
    return passed >= wanted ? "" : (reasons.find(isSlow) ?? reasons[0]!);
  }

  #setRefusal({ incarnation }: PeerIdentity, refusal?: Refusal): void {
    const others = this.#refusals.filter((known) => known.incarnation !== incarnation);
    this.#refusals = refusal === undefined ? others : [...others, refusal].slice(-refusalsMax);
  }

  #forget(incarnation: string): void {
    this.#applications.delete(incarnation);
    this.#setRefusal({ id: "", incarnation });
  }
}
