/** Where a process runs. Processes that share a folder must also share a loopback interface. */
import { readFileSync, readlinkSync } from "node:fs";
import { RingcacheError } from "../../base/errors.ts";
import { machineName } from "../../base/machine.ts";

export interface Origin {
  /** The boot ID on Linux, where containers have host names of their own; elsewhere the host name. */
  readonly machine: string;
  /** The network namespace on Linux. */
  readonly network: string;
  /** For messages. */
  readonly host: string;
}

export function ownOrigin(): Origin {
  const host = machineName();
  try {
    const machine = readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim();
    return { machine, network: readlinkSync("/proc/self/ns/net"), host };
  } catch {
    return { machine: host, network: "", host };
  }
}

export function isSameOrigin(a: Origin, b: Origin): boolean {
  return a.machine === b.machine && a.network === b.network;
}

export function foreignOriginError(folder: string, own: Origin, other: Origin): RingcacheError {
  const cause =
    own.machine === other.machine
      ? `in another network namespace (host name ${other.host}). Nodes that share a folder connect over loopback, so their containers must share one network namespace`
      : `on another machine (${other.host}). A folder coordinates the processes of one machine only`;
  return new RingcacheError(
    "COORDINATION_REFUSED",
    `The coordination folder ${folder} is in use by nodes ${cause}; otherwise coordinate through a server such as PostgreSQL.`,
  );
}
