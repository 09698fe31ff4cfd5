/** Warns once at startup if protected mode makes a server refuse remote clients. */
import { isExposed } from "../../net/addresses.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Values } from "../args/options.ts";

/** Whether protected mode is off, so that the servers accept clients from any address. */
export function allowsRemoteClients(values: Values): boolean {
  return values.insecure || values["tls-client-auth"] === "require";
}

export function warnIfProtected(values: Values, log: Log): void {
  const { http, redis, users, "redis-password": password } = values;
  if (allowsRemoteClients(values) || users !== "") return;
  const endpoints = [
    ...(isExposed(http.host) ? ["http"] : []),
    ...(redis !== undefined && isExposed(redis.host) && password === "" ? ["redis"] : []),
  ];
  if (endpoints.length === 0) return;
  log.warn(
    { event: "protected", doors: endpoints.join(", ") },
    "no users are configured, so only local clients are served; set --users, or --insecure to allow unauthenticated access",
  );
}
