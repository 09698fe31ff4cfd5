/** The socket and listener interfaces that the Redis server needs. The simulator has its own implementations. */
import type { PortServer } from "../../net/listening.ts";
import type { Output } from "./writer.ts";

export interface ClientSocket extends Output {
  /** The client has left, so replies are discarded. Its last requests may still arrive. */
  readonly hasLeft?: boolean;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  on(name: "data", listener: (chunk: Buffer) => void): unknown;
  /** `end`: the client has finished sending. */
  on(name: "end" | "close", listener: () => void): unknown;
  isPaused(): boolean;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
}

/** Creates the listener for one port. */
export type CreateServer = (accept: (socket: ClientSocket) => void) => PortServer;
