/**
 * Detects a server's mode and replication role. Managed services omit fields of INFO and deny commands, so
 * each fact has several sources.
 */
import { CommandError } from "../args/command-error.ts";
import { type Connection, ignoreRefusal, isRefusal } from "./connection.ts";

/** `standalone`, `cluster` or `sentinel`. A cluster node that is mistaken for a whole server yields only its share of the keys. */
export async function modeOf(server: Connection, info: ReadonlyMap<string, string>): Promise<string> {
  const stated = info.get("redis_mode") ?? info.get("server_mode") ?? (await helloField(server, "mode"));
  if (stated !== undefined && (stated !== "standalone" || info.get("cluster_enabled") !== "1")) return stated;
  if (info.get("cluster_enabled") === "0") return "standalone";
  try {
    await server.send("CLUSTER", ["SLOTS"]);
    return "cluster";
  } catch (error) {
    ignoreRefusal(error);
    if (!isRefusal(error, "NOPERM")) return "standalone";
    throw new CommandError(`${server.address} denies CLUSTER SLOTS, and may be a cluster node.`, 1);
  }
}

/** The state of a replica's link to its primary; `none` for a primary. */
export async function linkOf(server: Connection): Promise<"none" | "up" | "down" | "unknown"> {
  const info = await server.info();
  const status = info.get("master_link_status");
  if (status !== undefined) return status === "up" ? "up" : "down";
  if (info.get("role") === "master") return "none";
  const [role, , , state] = ((await server.send<unknown[]>("ROLE").catch(ignoreRefusal)) ?? []).map(String);
  if (role === "slave") return state === "connected" ? "up" : "down";
  const stated = role ?? info.get("role") ?? (await helloField(server, "role"));
  return stated === "slave" || stated === "replica" ? "unknown" : "none";
}

/** No ACL rule denies HELLO, but servers before Redis 6 lack it. */
async function helloField(server: Connection, name: string): Promise<string | undefined> {
  const fields = ((await server.send<unknown[]>("HELLO", [2]).catch(ignoreRefusal)) ?? []).map(String);
  return fields.find((_, i) => i % 2 === 1 && fields[i - 1] === name);
}
