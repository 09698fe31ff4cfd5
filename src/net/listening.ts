/** Listening for connections, the same way at every port of a node. */
import type { AddressInfo, ListenOptions } from "node:net";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { formatAddress } from "./addresses.ts";

/** Accepts connections at one port. Node's `Server` is one. */
export interface PortServer {
  listen(options: ListenOptions, listening: () => void): unknown;
  address(): AddressInfo | string | null;
  /** `closed`: none of its connections is left. */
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
 * Resolves with the port: the one that was asked for, or a free one for 0. Throws PORT_UNUSABLE; `who` begins its sentence. The port is this
 * process's alone, also in a worker of `node:cluster`: shared, its connections would reach any of the workers, each of them another node.
 */
export async function listenOn(server: PortServer, who: string, host: string, port: number): Promise<number> {
  await new Promise<void>((resolve, reject) => {
    const fail = (cause: unknown): void => reject(unusable(who, host, port, cause));
    server.once("error", fail);
    try {
      // `host` empty: every address. As many connections may wait to be accepted as with Redis.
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
