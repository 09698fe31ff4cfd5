/** The file format of one bucket revision: a checksum line, then JSON. */
import { createHash } from "node:crypto";
import { RingcacheError } from "../../base/errors.ts";
import type { Change } from "../coordination.ts";
import type { Origin } from "./origin.ts";

const format = 1;
const idLength = 32;

export interface StoredEntry extends Change {
  /** Present on values in a heartbeat bucket. */
  readonly lease?: { readonly origin: Origin; readonly renewedAtMs: number; readonly durationMs: number };
}

export interface Revision {
  readonly revision: number;
  /** The id of the previous revision's file. */
  readonly parent: string;
  /** Random, so that two writers never produce the same file. */
  readonly nonce: string;
  /** In a snapshot all of the bucket's entries, oldest first; otherwise the one that changed. */
  readonly entries: readonly StoredEntry[];
  /** The key whose tombstone this revision purges. */
  readonly forgets?: string;
}

export interface RevisionFile extends Revision {
  /** The checksum of the content. */
  readonly id: string;
}

interface StoredRevision extends Omit<Revision, "entries"> {
  readonly format: number;
  /** Values are Base64, and absent for a removed key. */
  readonly entries: readonly (Omit<StoredEntry, "value"> & { readonly value?: string })[];
}

export function encodeRevision(revision: Revision): { file: RevisionFile; content: string } {
  const entries = revision.entries.map(({ value, ...entry }) => ({
    ...entry,
    ...(value && { value: Buffer.from(value).toString("base64") }),
  }));
  const body = JSON.stringify({ format, ...revision, entries } satisfies StoredRevision);
  const id = checksumOf(body);
  return { file: { ...revision, id }, content: `${id}\n${body}` };
}

/** Undefined if the content is damaged. Throws COORDINATION_REFUSED if a later release wrote it. */
export function decodeRevision(content: string, path: string): RevisionFile | undefined {
  const id = idOf(content);
  const body = content.slice(idLength + 1);
  if (checksumOf(body) !== id) return undefined;
  const { format: found, ...stored } = JSON.parse(body) as StoredRevision;
  if (found !== format) {
    const message = `${path} has format ${found}, and this release reads format ${format}: upgrade ringcache.`;
    throw new RingcacheError("COORDINATION_REFUSED", message);
  }
  const entries = stored.entries.map(({ value, ...entry }) => ({
    ...entry,
    value: value === undefined ? undefined : new Uint8Array(Buffer.from(value, "base64")),
  }));
  return { ...stored, entries, id };
}

export function idOf(content: string): string {
  return content.slice(0, idLength);
}

function checksumOf(body: string): string {
  return createHash("sha256").update(body).digest("hex").slice(0, idLength);
}
