/** Opens listening sockets, with the same options and errors for all of a node's ports. */
import type { AddressInfo, ListenOptions } from "node:net";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { formatAddress } from "./addresses.ts";

/** Accepts connections at one port. Node's `Server` is one. */
export interface PortServer {
  listen(options: ListenOptions, listening: () => void): unknown;
  address(): AddressInfo | string | null;
  /** Calls `closed` once all connections have ended. */
  close(closed: () => void): unknown;
  on(name: "error", listener: (error: Error) => void): unknown;
  once(name: "error", listener: (error: Error) => void): unknown;
  off(name: "error", listener: (error: Error) => void): unknown;
}

const reasons: Readonly<Record<string, string>> = {
  EADDRINUSE: "the port is already in use",
  EACCES: "permission denied for that port",
  EADDRNOTAVAIL: "this machine has no such address",
  ENOTFOUND: "there is no such host",
  EAI_AGAIN: "the host's name can't be resolved",
  ERR_SOCKET_BAD_PORT: "the port must be a number from 0 to 65535",
};

/**
 * Resolves to the bound port; 0 picks a free one. Throws PORT_UNUSABLE, with a message that starts with
 * `who`. The port is exclusive to this process, even in a `node:cluster` worker: each worker is a separate
 * node, and a shared port would send connections to any of them.
 */
export async function listenOn(server: PortServer, who: string, host: string, port: number): Promise<number> {
  await new Promise<void>((resolve, reject) => {
    const fail = (cause: unknown): void => reject(unusable(who, host, port, cause));
    server.once("error", fail);
    try {
      // An empty `host` means all addresses. The backlog matches Redis's default.
      server.listen({ host, port, exclusive: true, backlog: 511 }, () => {
        server.off("error", fail);
        resolve();
      });
    } catch (cause) {
      fail(cause);
    }
  });
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : port;
}

function unusable(who: string, host: string, port: number, cause: unknown): RingcacheError {
  const code = (cause as NodeJS.ErrnoException).code ?? "";
  const address = formatAddress({ host, port });
  const reason = reasons[code] ?? messageOf(cause);
  return new RingcacheError("PORT_UNUSABLE", `${who} can't listen on ${address}: ${reason}.`, { cause });
}
