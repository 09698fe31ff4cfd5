/** The coordination store of `ringcache dev`: a folder, so that applications on this machine can join. */
import { join } from "node:path";
import { messageOf } from "../../base/errors.ts";
import { temporaryFolder } from "../../base/machine.ts";
import type { Runtime } from "../../base/runtime.ts";
import { parseStoreAddress } from "../../coordination/address.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { removeQuietly } from "../../coordination/folder/files.ts";
import { FolderCoordination } from "../../coordination/folder/folder.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import type { Address } from "../../net/addresses.ts";
import type { Log } from "../../telemetry/log.ts";
import { CommandError } from "../args/command-error.ts";

export interface DevStore {
  /** Undefined if the store is in memory. */
  readonly path: string | undefined;
  connect(log: Log): Coordination;
  /** Call this after all nodes have closed. */
  close(): void;
}

/** `given`: the value of --coordination. `http`: the first node's address, which this process has bound. */
export async function openDevStore(
  given: string,
  http: Address,
  runtime: Runtime,
  log: Log,
): Promise<DevStore> {
  const inFolder = (path: string, isTemporary: boolean): DevStore => ({
    path,
    connect: (nodeLog) => new FolderCoordination({ path, isTemporary, runtime, log: nodeLog }),
    close: () => (isTemporary ? removeQuietly(path) : undefined),
  });
  if (given !== "") {
    const address = parseStoreAddress(given, "--coordination");
    if (address.kind === "folder") return inFolder(address.path, false);
    throw new CommandError(
      "`ringcache dev` takes only a folder as --coordination; use `ringcache start` with a URL.",
      2,
    );
  }
  // The same in every run, so that applications keep their configuration. No other run can have this address.
  const name = ["ringcache-dev", http.host.replace(/\W/g, "_"), http.port].filter(Boolean).join("-");
  const path = join(temporaryFolder(), name);
  const store = inFolder(path, true);
  // A run that was killed has left its folder behind.
  store.close();
  try {
    await store.connect(log).close();
    return store;
  } catch (error) {
    const message = `${messageOf(error)} Applications can't join this cluster unless --coordination names another folder.`;
    log.warn({ event: "dev-in-memory", error: messageOf(error) }, message);
    const memory = new MemoryStore(runtime);
    return { path: undefined, connect: () => new MemoryCoordination(memory), close: () => {} };
  }
}
