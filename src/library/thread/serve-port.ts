/** Runs a node behind a message port. */

import type { MessagePort } from "node:worker_threads";
import { systemRuntime } from "../../base/runtime.ts";
import type { NearConsistency } from "../../config/release.ts";
import { DirectNode } from "../node/direct-node.ts";
import type { NodeOptions } from "../node/node-options.ts";
import { startNode, unstartedNode } from "../node/start-node.ts";
import { startWorker } from "../pool/start-worker.ts";
import type { FromNode, ToNode } from "./messages.ts";
import { NodeServer } from "./node-server.ts";
import { NoticeSender } from "./notices.ts";
import { messageBytesMax } from "./outbox.ts";
import { SpanRecorder } from "./span-records.ts";

/** All that a node's thread needs to know. It must survive structured cloning. */
export interface NodeSetup {
  readonly options: Omit<NodeOptions, "log" | "near" | "onOwn" | "onRelease">;
  /** Undefined if the application has no near cache. */
  readonly near: NearConsistency | undefined;
  readonly isLogged: boolean;
  readonly isTraced: boolean;
}

export interface PortSetup extends NodeSetup {
  readonly port: MessagePort;
  readonly flags: Int32Array;
}

/** Returns the sender for the thread's warnings. */
export function servePort({ port, flags, options, near, isLogged, isTraced }: PortSetup): NoticeSender {
  const post = (message: FromNode): void => postTo(port, message);
  const notices = new NoticeSender(flags, post);
  const spans = isTraced
    ? new SpanRecorder(
        systemRuntime,
        (context, span) => void notices.send({ type: "serverSpan", context, span }),
      )
    : undefined;
  // An ID belongs to one process, and so does its data folder.
  const start = options.data !== undefined && options.node === undefined ? startWorker : startNode;
  const handle = new DirectNode(
    unstartedNode({ ...options, ...(isLogged && { log: notices.log }) }, { thread: { near, spans } }, start),
  );
  const server = new NodeServer({ handle, flags, spans, post });
  port.on("message", (message: ToNode) => server.receive(message));
  return notices;
}

/** Copying a small buffer is faster than transferring it. */
export function postTo(port: MessagePort, message: FromNode | ToNode): void {
  if ("byteLength" in message && message.byteLength > messageBytesMax) port.postMessage(message, [message]);
  else port.postMessage(message);
}
