/** Where a process runs. Processes that share a folder must also share a loopback interface. */
import { readFileSync, readlinkSync } from "node:fs";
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
  // On Linux, Node's permission model may hide /proc from one of the two.
  if (a.network === "" || b.network === "") return a.host === b.host;
  return a.machine === b.machine && a.network === b.network;
}
