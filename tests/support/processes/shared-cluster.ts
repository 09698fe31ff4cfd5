import { afterAll, beforeAll } from "vitest";
import { type NatsServer, startNatsServer } from "../servers/nats.ts";
import { Cluster } from "./node-process.ts";

export interface SharedCluster {
  readonly nats: NatsServer;
  readonly cluster: Cluster;
}

/**
 * A nats-server and node processes shared by the tests of a file. Available once tests are running, and
 * stopped after the file.
 */
export function shareCluster(): SharedCluster {
  let nats: NatsServer | undefined;
  let cluster: Cluster | undefined;
  beforeAll(async () => {
    nats = await startNatsServer();
    cluster = new Cluster(nats.url);
  });
  afterAll(async () => {
    await cluster?.end();
    await nats?.stop();
  });
  return {
    get nats() {
      return nats!;
    },
    get cluster() {
      return cluster!;
    },
  };
}
