/** Two nodes as workers of one `node:cluster`, where servers share their ports by default. */
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import type { StatusReport } from "../../src/reports/report.ts";
import { HttpClient } from "../support/clients/http-client.ts";
import { eventually, type LogLine, Program } from "../support/processes/node-process.ts";
import { shareCluster } from "../support/processes/shared-cluster.ts";

const primary = fileURLToPath(new URL("cluster-primary.mjs", import.meta.url));

const shared = shareCluster();

test("each node:cluster worker listens on its own ports", async () => {
  const args = ["2", "--nats", shared.nats.url, "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
  const program = shared.cluster.add(new Program(args, primary));
  const serving = await program.until(
    () => {
      const lines = program.stdout
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line) as LogLine)
        .filter(({ event }) => event === "serving");
      return lines.length === 2 ? lines : undefined;
    },
    "both workers serve",
    30_000,
  );
  const clients = serving.map(({ http }) => new HttpClient(Number(String(http).split(":")[1])));
  const status = async (client: HttpClient): Promise<StatusReport> =>
    (await client.request("GET", "/status")).body as StatusReport;
  const { members } = await eventually(
    () => status(clients[0]!),
    (report) => report.members.length === 2 && report.unsettled_partitions === 0,
    "the workers are one cluster",
  );
  const addresses = [
    ...members.flatMap(({ http, peer }) => [http, peer]),
    ...serving.map(({ redis }) => redis),
  ];
  expect(new Set(addresses).size).toBe(6);
  for (const [i, client] of clients.entries()) {
    // Use new connections, which a shared port would distribute round-robin between the workers.
    for (let asked = 0; asked < 4; asked++) {
      expect((await client.request("GET", "/stats", undefined, { connection: "close" })).body).toMatchObject({
        node_id: serving[i]!.node,
      });
    }
    client.close();
  }
  program.signal("SIGTERM");
  expect((await program.exited).code).toBe(0);
});
