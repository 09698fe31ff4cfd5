/** Credential files for NATS. This is a public type, so it must not depend on the types of the NATS client. */

/** All are paths; absent or empty: there is none. */
export interface NatsFiles {
  /** A user's JWT and seed, as `nsc` writes them. */
  readonly creds?: string;
  /** A user's seed. */
  readonly nkey?: string;
  /** Certificates of those who may sign the server's, in place of those that the machine trusts. */
  readonly ca?: string;
  /** This node's certificate and its private key, for a server that wants one. */
  readonly cert?: string;
  readonly key?: string;
}

export const natsFileNames = ["creds", "nkey", "ca", "cert", "key"] as const satisfies (keyof NatsFiles)[];
