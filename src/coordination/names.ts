/** Argument checks shared by all backends, so that a call that works in memory also works on NATS. */
import { RingcacheError } from "../base/errors.ts";

const bucketNames = /^[A-Za-z0-9_-]{1,200}$/;
const keyNames = /^[A-Za-z0-9._-]{1,200}$/;

export function requireBucketName(name: string): void {
  if (!bucketNames.test(name)) {
    throw new RingcacheError(
      "INTERNAL",
      `A bucket name must be 1 to 200 letters, digits, - or _; not ${JSON.stringify(name)}.`,
    );
  }
}

export function requireKey(key: string): void {
  if (!keyNames.test(key)) {
    throw new RingcacheError(
      "INTERNAL",
      `A bucket key must be 1 to 200 letters, digits, -, _ or dots; not ${JSON.stringify(key)}.`,
    );
  }
}

/** Revision 0 would mean "has no value" to NATS, which is what `create` is for. */
export function requireRevision(revision: number): void {
  if (!Number.isSafeInteger(revision) || revision < 1) {
    throw new RingcacheError("INTERNAL", `A revision must be a positive integer, not ${revision}.`);
  }
}
