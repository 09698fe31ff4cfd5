/** A coordination store of any backend, for tests that run the same scenario on each. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually } from "../processes/node-process.ts";
import { type NatsServerOptions, startNatsServer } from "./nats.ts";
import { PostgresServer, type PostgresServerOptions } from "./postgres.ts";

export interface TestStore {
  /** The value of `--coordination`. */
  readonly url: string;
  /** What its server has logged. */
  readonly output: string;
  /** Makes it unavailable and keeps its data. */
  terminate(): Promise<void>;
  /** Makes it unavailable without warning, and deletes its data. */
  destroy(): Promise<void>;
  /** Makes it available again. */
  restart(): Promise<void>;
  /** Ends it and removes its files. */
  stop(): Promise<void>;
}

export interface Backend {
  /** For test titles. */
  readonly name: string;
  start(): Promise<TestStore>;
}

export async function startNatsStore(options?: NatsServerOptions) {
  const server = await startNatsServer(options);
  return Object.assign(server, {
    async destroy() {
      await server.kill();
      server.wipe();
    },
  });
}

/** An outage replaces the folder by a file, which even root can neither read nor recreate as a folder. */
export async function startFolderStore(): Promise<TestStore> {
  const parent = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
  const [url, data, blocker] = ["store", "data", "blocker"].map((name) => join(parent, name)) as [
    string,
    string,
    string,
  ];
  // Nodes reach the folder through a link, which can be switched atomically.
  const pointAt = (target: string): void => {
    symlinkSync(target, `${url}.new`);
    renameSync(`${url}.new`, url);
  };
  mkdirSync(data, { mode: 0o700 });
  writeFileSync(blocker, "");
  pointAt(data);
  return {
    url,
    output: "",
    terminate: async () => pointAt(blocker),
    async destroy() {
      pointAt(blocker);
      // A write may have resolved the link just before.
      await eventually(
        async () => rmSync(data, { recursive: true }),
        () => true,
        "the folder is deleted",
      );
      mkdirSync(data, { mode: 0o700 });
    },
    restart: async () => pointAt(data),
    stop: async () => rmSync(parent, { recursive: true, force: true }),
  };
}

export async function startPostgresStore(options?: PostgresServerOptions) {
  const server = await PostgresServer.start(options);
  return Object.assign(server, {
    async destroy() {
      await server.kill();
      await server.wipe();
    },
  });
}

export const nats: Backend = { name: "NATS", start: startNatsStore };
export const folder: Backend = { name: "a folder", start: startFolderStore };
export const postgres: Backend = { name: "PostgreSQL", start: startPostgresStore };
export const backends: readonly Backend[] = [nats, folder, postgres];
