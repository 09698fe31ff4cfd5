/** The limits of the HTTP server, and their defaults. */
import { keySizeBytesMax, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";

export interface HttpLimits {
  /** At this limit, a new connection replaces an idle one, or is refused with OVERLOADED. */
  readonly connectionsMax: number;
  /** Larger request bodies fail with BODY_TOO_LARGE. */
  readonly bodySizeBytesMax: number;
  /** The request line and headers together. Exceeding it fails with HEADERS_TOO_LARGE. */
  readonly headersSizeBytesMax: number;
  /** From a request's first byte to the end of its headers. Exceeding it fails with HTTP_TIMEOUT. */
  readonly headersTimeoutMs: number;
  /** From a request's first byte to the end of its body. Exceeding it fails with HTTP_TIMEOUT. */
  readonly requestTimeoutMs: number;
  /** How often the two timeouts above are checked. */
  readonly timeoutCheckMs: number;
  /** How long a connection may stay idle between requests. */
  readonly keepAliveMs: number;
  /**
   * How long a connection may transfer no data while a request is pending or the client isn't reading its
   * response. Must be longer than the request deadline.
   */
  readonly inactivityMs: number;
  /** How long a refused client's input is read and discarded, so that it receives the error response. */
  readonly lingerMs: number;
  /** During shutdown, how long a connection must be idle before it is closed. Leaves time for one last request. */
  readonly closeGraceMs: number;
  /** During shutdown, how long requests in progress may take. */
  readonly closeTimeoutMs: number;
}

/** A byte of a key or value takes at most six bytes of JSON: `\u0000`. */
const jsonBytesPerByteMax = 6;

export const defaultHttpLimits: HttpLimits = {
  connectionsMax: 10_000,
  // 64 KiB for field names, the ttl and white space.
  bodySizeBytesMax: jsonBytesPerByteMax * (valueSizeBytesMax + keySizeBytesMax) + 64 * 1024,
  // A key of the largest size takes 192 KiB when every byte is percent-encoded.
  headersSizeBytesMax: 256 * 1024,
  headersTimeoutMs: 30_000,
  requestTimeoutMs: 120_000,
  timeoutCheckMs: 5_000,
  // Longer than the 60 s idle timeout of common load balancers, because the server must not close first.
  keepAliveMs: 72_000,
  inactivityMs: 120_000,
  lingerMs: 2_000,
  closeGraceMs: 250,
  closeTimeoutMs: 2_000,
};
