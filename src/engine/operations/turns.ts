/**
 * The operations of a contended `update`. {@link takeTurn} waits for the key's turn and reads the entry. The caller ends
 * its turn with {@link putInTurn}, or with {@link endTurn} if it has nothing to write.
 */
import { keyOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { nameOf } from "../keyspace/key-name.ts";
import { Code, type Operation, operation } from "../keyspace/operation.ts";
import type { Result } from "../results/result.ts";
import { put, resultOf, type Version } from "./types/entries.ts";
import { Status } from "./types/load-completion.ts";
import type { Execute } from "./types/strings.ts";

/** In place of a ticket, lets a write overtake another caller's turn unless that is exclusive. Needs feature level 10. */
export const overtaking = -1;

export interface TurnTerms {
  /** That of an earlier request which has timed out, or 0. */
  readonly ticket: number;
  readonly lifeMs: number;
  readonly waitMs: number;
}

/** `loadedOf` decodes the result, whose token has the ticket. Without `Status.granted`, the caller must ask again. */
export function takeTurnOf(key: Uint8Array, { ticket, lifeMs, waitMs }: TurnTerms): Operation {
  return operation(Code.takeTurn, [key], { ticket, lifeMs, waitMs });
}

export const takeTurn: Execute = (keyspace, { keys, numbers }) => {
  const earlier = numbers[At.takeTurn.ticket]!;
  const lifeMs = numbers[At.takeTurn.lifeMs]!;
  const waitMs = numbers[At.takeTurn.waitMs]!;
  const { turns } = keyspace;
  if (turns.isFull) return [Status.full, 0, 0, null];
  const key = keyOf(Buffer.from(keys[0]!.buffer));
  const ticket = turns.ticket(earlier);
  const request = {
    name: nameOf(key),
    ticket,
    lifeMs,
    resultOf(isGranted: boolean): Result {
      const entry = isGranted ? keyspace.peekAny(key) : undefined;
      return [isGranted ? Status.granted : Status.again, 0, ticket, entry ? resultOf(keyspace, entry) : null];
    },
  };
  if (turns.take(request)) return request.resultOf(true);
  keyspace.awaited = { what: request, waitMs };
  return null;
};

/**
 * Executes a conditional write unless another caller has the key's turn, and then passes the turn on. The result of a
 * `put` gets a fourth number, which is 1 if other callers are waiting.
 */
export function inTurn(write: Execute): Execute {
  return (keyspace, request) => {
    const { turns } = keyspace;
    const name = turns.isEmpty ? "" : nameOf(request.keys[0]!);
    const holder = turns.holderOf(name);
    const ticket = request.numbers[At.putInTurn.turn];
    if (holder === 0 || (ticket === overtaking && !turns.isExclusive(name))) return write(keyspace, request);
    if (holder !== ticket) return [0, 0, 0, 1];
    const result = write(keyspace, request);
    turns.pass(name);
    return Array.isArray(result) && turns.holderOf(name) !== 0
      ? Object.assign([...result], { 3: 1 })
      : result;
  };
}

export const putInTurn: Execute = inTurn(put);

/** The result is 1 if the entry still has the version, or is still missing. */
export function endTurnOf(key: Uint8Array, ticket: number, version: Version | undefined): Operation {
  return operation(Code.endTurn, [key], {
    ticket,
    tokenEpoch: version?.tokenEpoch ?? 0,
    lsn: version?.lsn ?? 0,
  });
}

export const endTurn: Execute = (keyspace, { keys, numbers }) => {
  const ticket = numbers[At.endTurn.ticket]!;
  const tokenEpoch = numbers[At.endTurn.tokenEpoch]!;
  const lsn = numbers[At.endTurn.lsn]!;
  const name = nameOf(keys[0]!);
  if (keyspace.turns.holderOf(name) === ticket) keyspace.turns.pass(name);
  const entry = keyspace.peekAny(keys[0]!);
  return Number(
    entry === undefined ? lsn === 0 : entry.writtenAt === lsn && tokenEpoch === keyspace.tokenEpoch,
  );
};
