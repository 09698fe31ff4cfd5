/** Writes the results of operations as replies. */

import { messageOf, type RingcacheError } from "../../base/errors.ts";
import { isWrongType, ok, type Result } from "../../engine/results/result.ts";
import { Span } from "../../storage/span.ts";
import { errorText } from "../resp/error-text.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { RedisContext } from "./session.ts";

/**
 * Writes an operation's result as a complete reply. `isStable`: the result's bytes remain unchanged until the
 * reply is sent.
 */
export function writeResult(out: ReplyWriter, result: Result, isStable = false): void {
  // The most common ones first.
  if (result === ok) out.ok();
  else if (result === null) out.null();
  else if (result instanceof Span) {
    if (result.isOwn) out.ownBulk(result.buffer);
    else if (isStable) out.sharedBulk(result.buffer);
    else out.bulkOf(result.bytes, result.from, result.to);
  } else if (typeof result === "number" || typeof result === "bigint") out.integer(result);
  else if (Array.isArray(result)) {
    out.array(result.length);
    for (const one of result as readonly Result[]) writeResult(out, one, isStable);
  } else if ("failure" in result) out.error(result.failure);
  else if ("word" in result) out.simple(result.word);
}

/** Writes one value of an MGET. A key of another type than string counts as missing. */
export function writeValue(out: ReplyWriter, result: Result): void {
  writeResult(out, isWrongType(result) ? null : result);
}

export function writeValues(out: ReplyWriter, results: readonly Result[]): void {
  out.array(results.length);
  for (const result of results) writeValue(out, result);
}

/** The destination of a reply that is built from a result, with a log for internal errors. */
export interface Target {
  readonly out: ReplyWriter;
  readonly context: Pick<RedisContext, "log">;
}

/** Builds a complete reply from an operation's result. */
export interface Reply {
  /** The command's name. */
  readonly command: string;
  /** `isStable`: see {@link writeResult}. */
  write(to: Target, result: Result, isStable?: boolean): void;
}

/** The reply is the result. */
export class PlainReply implements Reply {
  readonly command: string;

  constructor(command: string) {
    this.command = command;
  }

  write({ out }: Target, result: Result, isStable?: boolean): void {
    writeResult(out, result, isStable);
  }
}

/**
 * Writes a complete reply. If `write` throws, an error reply replaces its output, so that the client doesn't
 * wait forever for this reply and all later ones.
 */
export function writeWhole({ out, context }: Target, write: (out: ReplyWriter) => void): void {
  const { size } = out;
  try {
    write(out);
  } catch (thrown) {
    out.truncate(size);
    out.error(`ERR INTERNAL ${messageOf(thrown)}`);
    context.log.error(
      { event: "defect-survived", where: "redis", err: thrown },
      "internal error while writing a Redis reply",
    );
  }
}

interface Recipient {
  readonly out: ReplyWriter;
  readonly isClusterAware: boolean;
}

/** Writes an error from the cache layer as a complete reply. */
export function writeFailure({ out, isClusterAware }: Recipient, error: RingcacheError): void {
  out.error(errorText(error, isClusterAware));
}
