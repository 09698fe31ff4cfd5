import type { NatsOptions } from "../../coordination/nats/nats.ts";
import type { Values } from "../args/options.ts";

export function natsOptionsOf(values: Values): Omit<NatsOptions, "runtime" | "log"> {
  const [creds, nkey] = [values["nats-creds"], values["nats-nkey"]];
  return {
    url: values.nats,
    files: { creds, nkey, ca: values["nats-ca"], cert: values["nats-cert"], key: values["nats-key"] },
    domain: values["nats-domain"],
    inboxPrefix: values["nats-inbox-prefix"],
    tlsFirst: values["nats-tls-first"],
  };
}
