/** Turns the command line into the addresses and credentials of both sides. */

import { redactedUrl } from "../../config/variables/kinds.ts";
import type { StatusReport } from "../../reports/report.ts";
import { CommandError } from "../args/command-error.ts";
import type { ClientContext } from "../client/client.ts";
import { readClientTls } from "../client/tls.ts";
import type { Endpoint } from "./connection.ts";
import type { RedisUrl } from "./redis-url.ts";

export async function remoteEndpoint({ values, runtime }: ClientContext, url: RedisUrl): Promise<Endpoint> {
  if ((values["remote-cert"] === "") !== (values["remote-key"] === "")) {
    throw new CommandError("--remote-cert and --remote-key must be set together.", 2);
  }
  if (!url.isSecure && (values["remote-ca"] !== "" || values["remote-cert"] !== "")) {
    throw new CommandError("--remote-ca and --remote-cert need a rediss:// URL.", 2);
  }
  return {
    ...url,
    password: url.password || values["remote-password"],
    tls: url.isSecure ? await readClientTls(values, "remote") : undefined,
    timeoutMs: values.timeout,
    runtime,
  };
}

/** The Redis port of the node at `--url`, which has the same users and certificate as its HTTP port. */
export async function nodeEndpoint(
  { values, runtime }: ClientContext,
  status: StatusReport,
): Promise<Endpoint> {
  const url = new URL(values.url);
  const port = values["node-redis"]?.port ?? status.redis_port;
  if (port === undefined) {
    throw new CommandError(
      `The node at ${redactedUrl(values.url)} reports no Redis port. Start it with --redis, or pass --coordination instead of --url.`,
      1,
    );
  }
  const credentials = values.user || decodeURIComponent(`${url.username}:${url.password}`);
  const colon = credentials.indexOf(":");
  return {
    host: values["node-redis"]?.host || url.hostname.replace(/^\[|\]$/g, ""),
    port,
    username: credentials.slice(0, colon),
    password: credentials.slice(colon + 1) || values["redis-password"],
    tls: url.protocol === "https:" ? await readClientTls(values) : undefined,
    timeoutMs: values.timeout,
    runtime,
  };
}
