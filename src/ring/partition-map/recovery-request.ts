/** The record that `ringcache recover --cluster` leaves in the ring bucket. */

export const recoveryKey = "recovery";
const format = 1;

export interface RecoveryRequest {
  /** The cluster (`History.id`) whose partition map is to be restored from the data folders. */
  readonly cluster: string;
  /** The cluster whose map this request removed, or empty. Its nodes may join, but their data goes to the attic. */
  readonly replaces: string;
  /**
   * The epoch of the removed map. The restored one gets a higher epoch, so that versions and fencing tokens
   * keep growing.
   */
  readonly epoch: number;
  /** The removed map's `tokenBase`, if it had one. The restored map gets at least this base. */
  readonly tokenBase?: number | undefined;
  /** The completed request that this one has overwritten, for `--cancel` to put back. */
  readonly previous?: RecoveryRequest | undefined;
}

export function encodeRecoveryRequest(request: RecoveryRequest): Uint8Array {
  return Buffer.from(JSON.stringify({ format, ...request }));
}

/** Undefined if the value is absent or isn't such a record. */
export function decodeRecoveryRequest(value: Uint8Array | undefined): RecoveryRequest | undefined {
  if (value === undefined) return undefined;
  try {
    const found = JSON.parse(Buffer.from(value).toString("utf8")) as RecoveryRequest & { format: number };
    const { cluster, replaces, epoch, tokenBase, previous } = found;
    const isValid = found.format === format && typeof cluster === "string" && Number.isSafeInteger(epoch);
    return isValid
      ? { cluster, replaces, epoch, ...(tokenBase && { tokenBase }), ...(previous && { previous }) }
      : undefined;
  } catch {
    return undefined;
  }
}
