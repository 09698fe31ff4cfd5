/** Credential files for NATS. This is a public type, so it must not depend on the types of the NATS client. */

/** All fields are file paths. Absent or empty means that the file is not used. */
export interface NatsFiles {
  /** A user's JWT and seed, as `nsc` writes them. */
  readonly creds?: string;
  /** A user's seed. */
  readonly nkey?: string;
  /** CA bundle for verifying the server. Replaces the system trust store. */
  readonly ca?: string;
  /** The client certificate and its private key, for mutual TLS. */
  readonly cert?: string;
  readonly key?: string;
}

export const natsFileNames = ["creds", "nkey", "ca", "cert", "key"] as const satisfies (keyof NatsFiles)[];
