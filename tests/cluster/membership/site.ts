/** Applications with default settings on separate machines, and a coordination store that all of them reach. */
import { execFileSync } from "node:child_process";
import type { TestContext } from "vitest";
import { Network, whyNoNetwork } from "../../support/chaos/network.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { startNatsStore, startPostgresStore } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

export const networkStores = ["NATS", "PostgreSQL"] as const;

export async function openSite(
  name: (typeof networkStores)[number],
  machines: readonly string[],
  context: TestContext,
) {
  const why = whyNoNetwork();
  if (why !== undefined) context.skip(why);
  const network = new Network(machines);
  context.onTestFinished(() => network.remove());
  const host = network.gateway;
  const store = await (name === "NATS"
    ? startNatsStore({ host })
    : startPostgresStore({ host, hba: ["host all all samenet scram-sha-256"] }));
  context.onTestFinished(() => store.stop());
  const url = store.url.replace("127.0.0.1", host);
  const cluster = new Cluster(url);
  context.onTestFinished(() => cluster.end());
  const ip = (machine: string, ...args: string[]) => {
    const [command, ...prefix] = network.launcher(machine);
    execFileSync(command!, [...prefix, "ip", ...args]);
  };
  return {
    network,
    url,
    start: (machine: string, options: object = {}, folder?: string) =>
      cluster.add(new SharedProcess({ coordination: url, ...options }, network.launcher(machine), folder)),
    /** No packet leaves or reaches the machine any more, so the store keeps its connections. */
    unplug: (machine: string) => ip(machine, "link", "set", "eth0", "down"),
    /** Cuts the machines off from the store while `during` runs. */
    async outage<T>(affected: readonly string[], during: () => Promise<T>): Promise<T> {
      for (const machine of affected) ip(machine, "route", "add", "blackhole", host);
      const result = await during();
      for (const machine of affected) ip(machine, "route", "del", "blackhole", host);
      return result;
    },
  };
}
