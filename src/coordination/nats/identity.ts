import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import { hostOf } from "./url.ts";

/**
 * When the NATS client upgrades a connection to an IP address, it gives Node no host, and Node checks the certificate against
 * `localhost`. This check also accepts a certificate for the address. `dialled`: the `host:port`s that the client may be connecting to.
 */
export function identityCheck(dialled: () => readonly string[]): typeof checkServerIdentity {
  return (host, certificate) => {
    const error = checkServerIdentity(host, certificate);
    if (error === undefined || host !== "localhost") return error;
    const addresses = dialled()
      .map(hostOf)
      .filter((address) => isIP(address) !== 0);
    const errors = addresses.map((address) => checkServerIdentity(address, certificate));
    return errors.includes(undefined) ? undefined : (errors[0] ?? error);
  };
}
