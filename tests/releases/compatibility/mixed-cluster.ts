import { expect, onTestFinished } from "vitest";
import { thisRelease } from "../../../src/config/release.ts";
import { ringcache, urlOf } from "../../support/processes/deployment.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { SharedProcess } from "../../support/shared-process.ts";
import { folderOf } from "../releases.ts";

/** A member of that release, and a member and a client of this one. */
export async function clusterWith(release: Parameters<typeof folderOf>[0]) {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "8"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const start = (role: string, folder?: string) =>
    cluster
      .add(new SharedProcess({ coordination: nats.url, partitions: 8, role }, undefined, folder))
      .ready();
  const old = await start("member", folderOf(release));
  const [member, client] = [await start("member"), await start("client")];
  const upgrade = async () => {
    const upgraded = await cluster.spawn("new").serving();
    await old.run("await cache.close()");
    await expect
      .poll(() => ringcache("upgrade", "--finish", "--url", urlOf(upgraded)))
      .toMatchObject({ code: 0 });
    await expect
      .poll(() => client.run("return (await cache.status()).feature_level"))
      .toBe(thisRelease.level);
  };
  return { old, member, client, upgrade };
}
