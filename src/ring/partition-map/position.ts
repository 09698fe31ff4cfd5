/**
 * A replica's position in its partition's write history. It decides which replica is newest when a partition
 * resumes after all its holders have stopped.
 */

export interface Position {
  /**
   * The latest ownership epoch (`Assignment.ownershipEpoch`) whose owner this replica has matched. 0 if unknown, because the
   * replica was stored below feature level 3.
   */
  readonly epoch: number;
  readonly lsn: number;
}

export const unknownPosition: Position = { epoch: 0, lsn: 0 };

/**
 * Positive if `a` is newer. A later epoch beats a higher lsn: the excess writes of a failed owner were never
 * acknowledged.
 */
export function comparePositions(a: Position, b: Position): number {
  const areEpochsKnown = a.epoch !== 0 && b.epoch !== 0;
  return (areEpochsKnown ? a.epoch - b.epoch : 0) || a.lsn - b.lsn;
}

/** The size of an encoded position: u16 partition, u48 epoch, u48 LSN. */
const entryBytes = 14;

/** Encodes positions as base64. The maximum of 16,384 partitions takes 300 KiB, which fits in a NATS message. */
export function encodePositions(positions: ReadonlyMap<number, Position>): string {
  const bytes = Buffer.alloc(positions.size * entryBytes);
  let at = 0;
  for (const [partition, { epoch, lsn }] of positions) {
    bytes.writeUInt16BE(partition, at);
    bytes.writeUIntBE(epoch, at + 2, 6);
    bytes.writeUIntBE(lsn, at + 8, 6);
    at += entryBytes;
  }
  return bytes.toString("base64");
}

export function decodePositions(text: string): Map<number, Position> {
  const bytes = Buffer.from(text, "base64");
  const positions = new Map<number, Position>();
  for (let at = 0; at + entryBytes <= bytes.length; at += entryBytes) {
    positions.set(bytes.readUInt16BE(at), {
      epoch: bytes.readUIntBE(at + 2, 6),
      lsn: bytes.readUIntBE(at + 8, 6),
    });
  }
  return positions;
}
