/** Opens the coordination store that the options name. */
import type { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { PeerTls } from "../config/config.ts";
import type { StoreAddress } from "../coordination/address.ts";
import type { Coordination } from "../coordination/coordination.ts";
import { FolderCoordination } from "../coordination/folder/folder.ts";
import type { NatsOptions } from "../coordination/nats/nats.ts";
import { parseNatsUrls } from "../coordination/nats/url.ts";
import type { CredentialSource } from "../coordination/postgres/credentials.ts";
import { parsePostgresUrl } from "../coordination/postgres/url.ts";
import { isExposed } from "../net/addresses.ts";
import type { Log } from "../telemetry/log.ts";
import type { Hosts } from "./advertise.ts";
import type { Startup } from "./startup.ts";

export interface StoreOptions {
  readonly address: StoreAddress;
  /** Returns the store's latest URL, if its credentials can be rotated. */
  readonly currentUrl?: (() => string) | undefined;
  readonly credentials?: CredentialSource | undefined;
  /** See `PostgresOptions`. */
  readonly sparesStandbys?: boolean | undefined;
  readonly nats: Pick<NatsOptions, "files" | "domain" | "inboxPrefix" | "tlsFirst">;
  readonly runtime: Runtime;
  readonly log: Log;
}

/**
 * Connects to the store. Throws OPTION_INVALID, COORDINATION_REFUSED and COORDINATION_UNAVAILABLE. Errors that aren't
 * thrown are passed to `failed`.
 */
export async function connectStore(
  { address, currentUrl, credentials, sparesStandbys, nats, runtime, log }: StoreOptions,
  failed: (error: RingcacheError) => void = () => {},
): Promise<Coordination> {
  if (address.kind === "folder") return new FolderCoordination({ path: address.path, runtime, log });
  if (address.kind === "postgres") {
    const { connectPostgres } = await import("../coordination/postgres/postgres.ts");
    return await connectPostgres({
      url: address.url,
      currentUrl,
      credentials,
      sparesStandbys,
      runtime,
      log,
      failed,
    });
  }
  const { connectNats } = await import("../coordination/nats/nats.ts");
  return await connectNats({ ...nats, url: address.url, currentUrl, runtime, log, failed });
}

/** The address without credentials. Throws OPTION_INVALID for a malformed URL, without connecting. */
export function checkStoreAddress(address: StoreAddress): string {
  if (address.kind === "folder") return address.path;
  return (address.kind === "nats" ? parseNatsUrls(address.url) : parsePostgresUrl(address.url, process.env))
    .location;
}

const storeNames = { nats: "NATS", postgres: "PostgreSQL", folder: "the coordination folder" } as const;

/**
 * Connects as a step of `startup`, and leaves no connection behind if that ends first. Throws as {@link connectStore}.
 */
export async function openCoordination(options: StoreOptions, startup: Startup): Promise<Coordination> {
  const connecting = connectStore(options, startup.storeFailed);
  try {
    return await startup.within(storeNames[options.address.kind], connecting);
  } catch (error) {
    startup.close();
    connecting.then((coordination) => coordination.close()).catch(() => {});
    throw error;
  }
}

/**
 * Nodes that share a folder connect over loopback, where encryption protects nothing. Links are authenticated either
 * way.
 */
export function defaultPeerTls(address: StoreAddress, { advertiseHost, peerHost }: Hosts): PeerTls {
  const isLoopback = [advertiseHost, peerHost].every((host) => host === "" || !isExposed(host));
  return address.kind === "folder" && isLoopback ? "off" : "secret";
}
