/** Entity tags, `If-Match` and `If-None-Match` (RFC 9110, sections 8.8.3 and 13). */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { versionsOf } from "../../engine/operations/types/keys.ts";
import type { CacheService } from "../../node/cache-service.ts";

type Tags = "*" | readonly string[];

export interface Preconditions {
  readonly ifMatch: Tags | undefined;
  readonly ifNoneMatch: Tags | undefined;
}

const entityTag = /(?:W\/)?"[^"\s]*"/g;

/** Builds the ETag from the result of `Code.version`. Undefined if there is no entry. Throws NOT_READY. */
export function etagOf(service: CacheService, version: readonly number[]): string | undefined {
  const {
    lsns: [lsn],
    tokenEpoch,
  } = versionsOf(version);
  if (lsn === 0) return undefined;
  // Versions start over in a new cluster, while clients keep their tags.
  const cluster = service.sign("etag")[0]!.toString("hex", 0, 4);
  return `"${cluster}-${tokenEpoch}-${lsn}"`;
}

export function isConditional({ headers }: IncomingMessage): boolean {
  return headers["if-match"] !== undefined || headers["if-none-match"] !== undefined;
}

/** Throws HEADER_INVALID. */
export function preconditionsOf({ headers }: IncomingMessage): Preconditions {
  return {
    ifMatch: tagsOf("If-Match", headers["if-match"]),
    ifNoneMatch: tagsOf("If-None-Match", headers["if-none-match"]),
  };
}

function tagsOf(name: string, header: string | undefined): Tags | undefined {
  if (header === undefined || header === "*") return header;
  if (/^[\s,]*$/.test(header.replace(entityTag, ""))) return header.match(entityTag) ?? [];
  throw new RingcacheError("HEADER_INVALID", `${name} must be * or a list of double-quoted ETags.`);
}

/** The first header whose condition is false. `If-Match` compares strongly, `If-None-Match` weakly. */
export function failedHeader(
  { ifMatch, ifNoneMatch = [] }: Preconditions,
  etag: string | undefined,
): "If-Match" | "If-None-Match" | undefined {
  const has = (tags: Tags, prefix = ""): boolean =>
    etag !== undefined && (tags === "*" || tags.includes(prefix + etag));
  if (ifMatch !== undefined && !has(ifMatch)) return "If-Match";
  return has(ifNoneMatch) || has(ifNoneMatch, "W/") ? "If-None-Match" : undefined;
}

export function preconditionFailed(header: string): RingcacheError {
  return new RingcacheError("PRECONDITION_FAILED", `The entry doesn't satisfy ${header}.`);
}
