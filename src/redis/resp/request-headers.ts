/** The two header lines of a RESP request: `*count` and `$length`. */

/** The error texts are those that clients get from Redis. */
export interface Header {
  readonly marker: number;
  /** Whether a negative number is accepted and read as 0. */
  readonly isNullable: boolean;
  readonly tooLong: string;
  readonly invalid: string;
  readonly unauthenticated: string;
}

export const arrayHeader: Header = {
  marker: 0x2a,
  isNullable: true,
  tooLong: "Protocol error: too big mbulk count string",
  invalid: "Protocol error: invalid multibulk length",
  unauthenticated: "Protocol error: unauthenticated multibulk length",
};

export const bulkHeader: Header = {
  marker: 0x24,
  isNullable: false,
  tooLong: "Protocol error: too big bulk count string",
  invalid: "Protocol error: invalid bulk length",
  unauthenticated: "Protocol error: unauthenticated bulk length",
};

export function wrongMarker({ marker }: Header, byte: number): string {
  // Redis's reply ends at a zero byte.
  const got = byte === 0 ? "" : `${String.fromCharCode(byte)}'`;
  return `Protocol error: expected '${String.fromCharCode(marker)}', got '${got}`;
}
