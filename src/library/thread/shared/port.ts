/** The message port between an application and its node, and the setup that accompanies it. */
import type { MessagePort } from "node:worker_threads";
import type { NearConsistency } from "../../../config/release.ts";
import type { NodeOptions } from "../../node/node-options.ts";
import type { FromNode, ToNode } from "./messages.ts";
import type { NetworkDefaults } from "./network-defaults.ts";
import { messageBytesMax } from "./outbox.ts";
import type { RedisAddress } from "./redis-address.ts";

/** The configuration of a node's thread. Must survive structured cloning if it is passed to a worker. */
export interface NodeSetup {
  readonly options: Omit<NodeOptions, "log" | "near">;
  /** Undefined if the application has no near cache. */
  readonly near: NearConsistency | undefined;
  /** Undefined without a Redis server. */
  readonly redis: RedisAddress | undefined;
  readonly isLogged: boolean;
  readonly isTraced: boolean;
  /** Whether the application's thread is a worker thread. */
  readonly isWorker: boolean;
  /** The name of the `StartingWorker` for which the node waits as the last member. Absent if it doesn't wait. */
  readonly successorName?: string | undefined;
}

export interface PortSetup extends NodeSetup {
  readonly port: MessagePort;
  readonly flags: Int32Array;
  /** See `RemoteCredentials`. */
  readonly credentialPort: MessagePort | undefined;
  /** Absent if the node runs on the application's thread. */
  readonly network?: NetworkDefaults;
}

/** Posts a message. Only large buffers are transferred, because copying a small one is faster. */
export function postTo(port: MessagePort, message: FromNode | ToNode): void {
  if ("byteLength" in message && message.byteLength > messageBytesMax) port.postMessage(message, [message]);
  else port.postMessage(message);
}
