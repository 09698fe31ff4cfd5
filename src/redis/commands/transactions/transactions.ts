/** MULTI, WATCH and the other commands that manage a connection's transaction. */

import type { ResultOf } from "../../../engine/keyspace/operation.ts";
import { Code, ofKey } from "../../../engine/keyspace/operation.ts";
import type { Failure } from "../../../engine/results/result.ts";
import { isFailure } from "../../../engine/results/result.ts";
import type { Call } from "../../execution/call.ts";
import { clusterRefusal } from "../../execution/cluster-refusal.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { eachResult } from "../../execution/multi-key.ts";
import { forEachKey } from "../../execution/operation-list.ts";
import type { Session, Transaction } from "../../execution/session.ts";
import { keysFrom } from "../../registry/command-metadata.ts";
import { keyPositions } from "../../registry/key-positions.ts";
import { Exec } from "./exec.ts";
import { WatchedKeys } from "./watched-keys.ts";

const watched = new WeakMap<Session, WatchedKeys>();
/**
 * The cleanup that unwatches a connection's keys. There is one per connection however often it sends WATCH,
 * because a cleanup stays registered until the connection ends.
 */
const cleanups = new WeakMap<Session, () => void>();

function multi(call: Call): void {
  const { session } = call;
  if (session.transaction !== undefined) {
    call.error("ERR MULTI calls can not be nested");
    return;
  }
  session.transaction = { queued: [], sizeBytes: 0, aborted: false };
  call.ok();
}

function discard(call: Call): void {
  const { session } = call;
  if (session.transaction === undefined) {
    call.error("ERR DISCARD without MULTI");
    return;
  }
  session.transaction = undefined;
  unwatchAll(session);
  call.ok();
}

function watch(call: Call): void {
  const { session, args } = call;
  if (session.transaction !== undefined) {
    call.error("ERR WATCH inside MULTI is not allowed");
    return;
  }
  // If the keys are unwatched while their versions are being read, this object is removed and the late
  // results are ignored.
  const known = watched.get(session) ?? new WatchedKeys();
  watched.set(session, known);
  const cleanup = cleanups.get(session) ?? (() => unwatchAll(session));
  cleanups.set(session, cleanup);
  session.cleanups.add(cleanup);
  let count = 0;
  let failure: Failure | undefined;
  const each = (versions: ResultOf<"watch">): void => {
    const key = args[++count]!;
    if (watched.get(session) !== known) return;
    if (isFailure(versions)) failure = versions;
    else known.add(key, versions);
    session.watchedBytes = known.sizeBytes;
  };
  const asked = forEachKey(args, (key) => ofKey(Code.watch, key));
  eachResult(call, asked, each, (error) => {
    if (error !== undefined) call.fail(error);
    else if (failure !== undefined) call.error(failure.failure);
    else call.ok();
  });
}

/** How many keys a connection watches. */
export function watchedBy(session: Session): number {
  return watched.get(session)?.size ?? 0;
}

function unwatchAll(session: Session): void {
  watched.delete(session);
  session.watchedBytes = 0;
}

function unwatch(call: Call): void {
  unwatchAll(call.session);
  call.ok();
}

function exec(call: Call): void {
  const { session } = call;
  const { transaction } = session;
  if (transaction === undefined) {
    call.error("ERR EXEC without MULTI");
    return;
  }
  const versions = watched.get(session) ?? new WatchedKeys();
  session.transaction = undefined;
  unwatchAll(session);
  if (transaction.aborted) {
    call.error("EXECABORT Transaction discarded because of previous errors.");
    return;
  }
  const elsewhere = session.isClusterAware ? clusterRefusal(call.context, keysOf(transaction)) : undefined;
  if (elsewhere !== undefined) {
    call.error(elsewhere);
    return;
  }
  call.hold(transaction.sizeBytes);
  new Exec(call, transaction.queued, versions).start();
}

function keysOf({ queued }: Transaction): Buffer[] {
  return queued.flatMap(({ spec, args }) => (keyPositions(spec, args) ?? []).map((i) => args[i]!));
}

export const transactionCommands = defineCommands("transactions", {
  multi: {
    summary: "Opens a transaction, which queues commands until EXEC",
    since: "1.2.0",
    arity: 1,
    flags: "noscript loading stale fast allow_busy",
    categories: "fast transaction",
    runsInMulti: true,
    handle: multi,
  },
  exec: {
    summary: "Commits the open transaction unless a watched key has changed",
    since: "1.2.0",
    arity: 1,
    flags: "noscript loading stale skip_slowlog",
    categories: "slow transaction",
    runsAlone: true,
    runsInMulti: true,
    handle: exec,
  },
  discard: {
    summary: "Abandons the open transaction",
    since: "2.0.0",
    arity: 1,
    flags: "noscript loading stale fast allow_busy",
    categories: "fast transaction",
    runsInMulti: true,
    handle: discard,
  },
  watch: {
    summary: "Makes the next EXEC abort if any of these keys changes",
    since: "2.2.0",
    arity: -2,
    flags: "noscript loading stale fast allow_busy",
    categories: "fast transaction",
    keys: [keysFrom(1, "RO")],
    runsInMulti: true,
    handle: watch,
  },
  unwatch: {
    summary: "Cancels this connection's WATCH conditions",
    since: "2.2.0",
    arity: 1,
    flags: "noscript loading stale fast allow_busy",
    categories: "fast transaction",
    runsAlone: true,
    handle: unwatch,
  },
});
