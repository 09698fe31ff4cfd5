/** One write of an attic restore, as `ringcache restore` sends it to `POST /import?merge`. */

export interface MergeRequest {
  readonly partition: number;
  /** The token epoch of the export that the write was planned on, under its name on the wire. */
  readonly born: number;
  /** The current time on the clock that the entries' expiry times refer to. */
  readonly nowMs: number;
  /**
   * The new restore log, and the version of the log that it replaces. Absent if the feature level doesn't
   * support restore logs.
   */
  readonly log?: { readonly text: string; readonly version: number };
  /** The one entry stands for a collection of `count` members, which is complete under a staging key. */
  readonly staged?: { readonly id: string; readonly count: number };
  /** An entry's version is the one that its live key must have. An expired entry deletes the key. */
  readonly image: Buffer;
}

export interface MergeReply {
  /** False if nothing was written, because the log, the partition or the staging key has changed. */
  readonly applied: boolean;
  /** The write's version, if it stored a restore log. */
  readonly version: number;
  /** Indexes of the entries that were left out because their live keys have changed. */
  readonly changed: readonly number[];
}

/** Format: u32 header length, the header as JSON, the image. */
export function encodeMerge({ image, ...heading }: MergeRequest): Buffer {
  const text = Buffer.from(JSON.stringify(heading));
  const length = Buffer.allocUnsafe(4);
  length.writeUInt32BE(text.length);
  return Buffer.concat([length, text, image]);
}

/** Throws a RangeError if the body is malformed. */
export function decodeMerge(body: Buffer): MergeRequest {
  const end = 4 + body.readUInt32BE();
  const heading = parsed(body.toString("utf8", 4, end));
  const { partition, born, nowMs, log, staged } = heading;
  const numbers = [partition, born, nowMs, log ? log.version : 0, staged ? staged.count : 0];
  const isValid =
    numbers.every((number) => Number.isSafeInteger(number) && number >= 0) &&
    (log === undefined || typeof log?.text === "string") &&
    (staged === undefined || /^[0-9a-f]{16}$/.test(staged?.id));
  if (!isValid) throw new RangeError("not a merge request");
  return { ...heading, image: body.subarray(end) };
}

function parsed(text: string): Omit<MergeRequest, "image"> {
  try {
    return { ...JSON.parse(text) };
  } catch (cause) {
    throw new RangeError("not a merge request", { cause });
  }
}
