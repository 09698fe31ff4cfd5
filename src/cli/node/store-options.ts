import { parseStoreAddress } from "../../coordination/address.ts";
import type { StoreOptions } from "../../ring/open-coordination.ts";
import type { Values } from "../args/options.ts";

/** Throws OPTION_INVALID. */
export function storeOptionsOf(values: Values): Pick<StoreOptions, "address" | "nats"> {
  const [creds, nkey] = [values["nats-creds"], values["nats-nkey"]];
  return {
    address:
      values.coordination === ""
        ? { kind: "nats", url: values.nats }
        : parseStoreAddress(values.coordination, "--coordination"),
    nats: {
      files: { creds, nkey, ca: values["nats-ca"], cert: values["nats-cert"], key: values["nats-key"] },
      domain: values["nats-domain"],
      inboxPrefix: values["nats-inbox-prefix"],
      tlsFirst: values["nats-tls-first"],
    },
  };
}
