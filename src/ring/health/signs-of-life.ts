/** Probes a member whose lease has expired. No result proves its death: see `crash-detector.ts` for that. */
import type { NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { nameInStore } from "./crash-detector.ts";

export const probeTimeoutMs = 2_000;

/**
 * - `running`: it answers, or appears to be paused.
 * - `listening`: the store has dropped it, but its port accepts connections. It may have been paused for long.
 * - `stopped`: its port refuses connections, and the store reports it absent.
 * - `unreachable`: there is no sign of it. Its machine may be gone, suspended or cut off.
 */
export type SignOfLife = "running" | "listening" | "stopped" | "unreachable";

export interface Prober {
  readonly config: Pick<NodeConfig, "platform">;
  readonly coordination: Pick<Coordination, "seek">;
  readonly peers: Pick<Peers, "identify">;
}

export async function signOfLife(
  { config, coordination, peers }: Prober,
  member: Member,
): Promise<SignOfLife> {
  const [presence, address] = await Promise.all([
    coordination.seek(nameInStore(config.platform, member), probeTimeoutMs),
    peers.identify(member, probeTimeoutMs),
  ]);
  if (presence === "present" || address === "alive") return "running";
  if (presence === "absent" && address === "refused") return "stopped";
  // The store keeps the connection of a machine that lost power for minutes or hours, as it does that of a paused
  // process. Only the paused process's port still accepts connections.
  if (address !== "unresponsive") return "unreachable";
  return presence === "absent" ? "listening" : "running";
}
