/** The real `kill -9` of `npm test`. It needs nothing but Node. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, settled } from "../../support/processes/node-process.ts";

test("three processes lose no acknowledged write and see no error when the coordinator gets SIGKILL under load", async () => {
  const parent = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
  const coordination = join(parent, ".ringcache");
  const cluster = new Cluster(coordination);
  onTestFinished(() => cluster.end().then(() => rmSync(parent, { recursive: true })));
  // The lease is so long that only crash detection can trigger the failover in time.
  const args = ["--lease", "60s", "--request-deadline", "30s"];
  const nodes = await Promise.all(["a", "b", "c"].map((id) => cluster.start(id, { args })));
  await settled(nodes);
  const { coordinator } = await nodes[0]!.status();
  const victim = nodes.find(({ id }) => id === coordinator)!;
  const survivors = nodes.filter((node) => node !== victim);
  let next = 0;
  const writeUntil = (end: number) =>
    Promise.all(
      [...survivors, ...survivors].map(async (node) => {
        for (let i = next++; i < end; i = next++) {
          if (i === 500) victim.signal("SIGKILL");
          expect((await node.http.request("POST", "/set", { key: `k${i}`, value: `v${i}` })).status).toBe(
            200,
          );
        }
      }),
    );
  await writeUntil(1_000);
  await settled(survivors);
  for (let i = 0; i < 1_000; i++) {
    expect((await survivors[i % 2]!.http.request("GET", `/get?key=k${i}`)).body).toMatchObject({
      value: `v${i}`,
    });
  }
  expect(survivors.flatMap((node) => node.events("node-died"))).toMatchObject([
    { member: victim.id, proof: "process" },
  ]);
  expect(survivors[0]!.events("serving")[0]).toMatchObject({ coordination });

  const { httpPort } = survivors[0]!;
  const pages = ["/metrics", "/status", "/stats"].map(async (page) =>
    (await fetch(`http://127.0.0.1:${httpPort}${page}`)).text(),
  );
  expect([...(await Promise.all(pages)), ...nodes.map(({ stdout }) => stdout)].join("")).not.toMatch(
    /\bnats\b/i,
  );
});
