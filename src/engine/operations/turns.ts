/**
 * The operations of a contended `update`. Callers that keep losing the race for a key queue for its *turn*: see
 * `engine/keyspace/turns.ts`. At the owner, a caller's ticket is in one of three states:
 *
 * - **waiting:** {@link takeTurn} has found another holder. The request waits at the owner. After `waitMs` it is answered
 *   with `Status.again`, and the caller asks again with the same ticket, which keeps its place in the queue.
 * - **holding:** `takeTurn` has been answered with `Status.granted` and the entry. Other callers' updates are refused,
 *   unless they may {@link overtaking overtake}.
 * - **ended:** the caller has sent {@link putInTurn} or {@link endTurn}, or `lifeMs` has passed, or the owner has changed.
 *
 * Turns only make updates fair. Every write also compares the entry's version, so a write with an ended ticket is safe.
 */
import { invariant } from "../../base/invariant.ts";
import { keyOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { nameOf } from "../keyspace/key-name.ts";
import { Code, type OperationOf, operation } from "../keyspace/operation.ts";
import { noTicket, type TurnRequest, type Turns } from "../keyspace/turns.ts";
import { isFailure } from "../results/result.ts";
import { putTuple } from "../results/tuples.ts";
import { findResultOf, put, type Version } from "./types/entries.ts";
import { loadResultOf, noToken, Status } from "./types/load-completion.ts";
import type { Execute } from "./types/strings.ts";

/** In place of a ticket, lets a write overtake another caller's turn unless that turn is exclusive. */
export const overtaking = -1;

export interface TurnTerms {
  /** The ticket of the caller's previous request if that has timed out, and otherwise 0. */
  readonly ticket: number;
  /** How long the caller may hold the turn. */
  readonly lifeMs: number;
  /** How long the request may wait at the owner. */
  readonly waitMs: number;
}

/** `loadedOf` decodes the result, whose `token.id` is the ticket. Without `Status.granted`, the caller must ask again. */
export function takeTurnOf(key: Uint8Array, { ticket, lifeMs, waitMs }: TurnTerms): OperationOf<"takeTurn"> {
  return operation(Code.takeTurn, [key], { ticket, lifeMs, waitMs });
}

export const takeTurn: Execute<"takeTurn"> = (keyspace, { keys, numbers }) => {
  const { turns } = keyspace;
  if (turns.isFull) return loadResultOf(Status.full, noToken, null);
  // The request may outlive the buffer that holds its key.
  const key = keyOf(Buffer.from(keys[0]!.buffer));
  const ticket = turns.ticket(numbers[At.takeTurn.ticket]!);
  const request: TurnRequest = {
    name: nameOf(key),
    ticket,
    lifeMs: numbers[At.takeTurn.lifeMs]!,
    resultOf(isGranted) {
      const entry = isGranted ? keyspace.peekAny(key) : undefined;
      const found = entry === undefined ? null : findResultOf(keyspace, entry);
      return loadResultOf(
        isGranted ? Status.granted : Status.again,
        { ownershipEpoch: 0, id: ticket },
        found,
      );
    },
  };
  if (turns.take(request)) return request.resultOf(true);
  return keyspace.defer(request, numbers[At.takeTurn.waitMs]!);
};

/**
 * How a write relates to its key's turn.
 * - `free`: no caller holds the turn, or the write overtakes the holder. The write executes, and the turn stays as it is.
 * - `own`: the writer holds the turn. The write executes, and ends the turn even if it stores nothing.
 * - `foreign`: another caller holds the turn. The write is refused.
 */
type TurnState = "free" | "own" | "foreign";

function turnStateOf(turns: Turns, name: string, ticket: number): TurnState {
  const holder = turns.holderOf(name);
  if (holder === noTicket || (ticket === overtaking && !turns.isExclusive(name))) return "free";
  return holder === ticket ? "own" : "foreign";
}

const outOfTurn = putTuple.encode({ isStored: 0, tokenEpoch: 0, lsn: 0, isContended: 1 });

/** Makes a conditional write respect its key's turn. Its result has `isContended` if another caller holds the turn afterwards. */
export function inTurn(write: Execute<"put">): Execute<"putInTurn"> {
  return (keyspace, request) => {
    const { turns } = keyspace;
    if (turns.isEmpty) return write(keyspace, request);
    const name = nameOf(request.keys[0]!);
    const ticket = request.numbers[At.putInTurn.turn]!;
    const state = turnStateOf(turns, name, ticket);
    if (state === "foreign") return outOfTurn;
    const result = write(keyspace, request);
    if (state === "free") return result;
    invariant(turns.holderOf(name) === ticket, "a write changed the holder of its key's turn");
    turns.pass(name);
    if (isFailure(result) || turns.holderOf(name) === noTicket) return result;
    return putTuple.encode({ ...putTuple.decode(result), isContended: 1 });
  };
}

export const putInTurn: Execute<"putInTurn"> = inTurn(put);

/** `version` is the one that the caller has read in its turn, and undefined for a missing entry. */
export function endTurnOf(
  key: Uint8Array,
  ticket: number,
  version: Version | undefined,
): OperationOf<"endTurn"> {
  const { tokenEpoch = 0, lsn = 0 } = version ?? {};
  return operation(Code.endTurn, [key], { ticket, tokenEpoch, lsn });
}

/** Ends a turn without a write. Returns 1 if the entry still has the version, or is still missing. */
export const endTurn: Execute<"endTurn"> = (keyspace, { keys, numbers }) => {
  const tokenEpoch = numbers[At.endTurn.tokenEpoch]!;
  const lsn = numbers[At.endTurn.lsn]!;
  const name = nameOf(keys[0]!);
  if (keyspace.turns.holderOf(name) === numbers[At.endTurn.ticket]) keyspace.turns.pass(name);
  const entry = keyspace.peekAny(keys[0]!);
  if (entry === undefined) return lsn === 0 ? 1 : 0;
  return entry.writtenAt === lsn && tokenEpoch === keyspace.tokenEpoch ? 1 : 0;
};
