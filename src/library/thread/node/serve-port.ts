/** Runs a node behind a message port. */

import { systemRuntime } from "../../../base/runtime.ts";
import { unreferencedTcpTransport } from "../../../peers/tcp.ts";
import { Embedded, storeOf } from "../../../ring/member-options.ts";
import { isWorkerStarting } from "../../lifecycle/starting-workers.ts";
import { DirectNode } from "../../node/direct-node.ts";
import type { NodeOptions } from "../../node/node-options.ts";
import { type StartSetup, startNode, unstartedNode } from "../../node/start-node.ts";
import { startWorker } from "../../pool/start-worker.ts";
import { RemoteCredentials } from "../shared/credential-port.ts";
import type { FromNode, ToNode } from "../shared/messages.ts";
import { type PortSetup, postTo } from "../shared/port.ts";
import type { RedisAddress } from "../shared/redis-address.ts";
import { NodeServer } from "./node-server.ts";
import { NoticeSender } from "./notice-sender.ts";
import type { RedisEndpoint } from "./redis-endpoint.ts";
import { SpanRecorder } from "./span-recorder.ts";

export async function servePort(setup: PortSetup): Promise<void> {
  const { port, credentialPort, flags, near, isLogged, isTraced, isWorker, successorName } = setup;
  const post = (message: FromNode): void => postTo(port, message);
  const notices = new NoticeSender(flags, post);
  const spans = isTraced
    ? new SpanRecorder(
        systemRuntime,
        (context, span) => void notices.send({ type: "serverSpan", context, span }),
      )
    : undefined;
  const options = { ...setup.options, ...(isLogged && { log: notices.log }) };
  const redis = setup.redis && (await redisEndpointOf(setup.redis, options));
  const isSuccessorStarting = successorName === undefined ? undefined : () => isWorkerStarting(successorName);
  const thread = { near, spans, isSuccessorStarting, ...redis?.slot.nodeOptions };
  const handle = nodeOf(
    options,
    { thread, isWorker, credentials: credentialPort && new RemoteCredentials(credentialPort) },
    redis,
  );
  const server = new NodeServer({ handle, flags, spans, redis, post, hasDisk: options.data !== undefined });
  port.on("message", (message: ToNode) => server.receive(message));
}

async function redisEndpointOf(address: RedisAddress, options: NodeOptions): Promise<RedisEndpoint> {
  // Imported lazily, because only a thread with a Redis server is given this module's code: see `#redis-program`.
  const { RedisEndpoint } = await import("./redis-endpoint.ts");
  return new RedisEndpoint(address, options);
}

function nodeOf(options: NodeOptions, given: StartSetup, redis: RedisEndpoint | undefined): DirectNode {
  // A data folder is shared by a pool, unless an explicit node ID ties it to one process.
  const start = options.data !== undefined && options.node === undefined ? startWorker : startNode;
  const setup = {
    ...given,
    ...(storeOf(options) instanceof Embedded && { transport: unreferencedTcpTransport }),
  };
  return new DirectNode(
    unstartedNode(options, setup, async (...args) => {
      const started = await start(...args);
      redis?.slot.attach(started.node);
      return started;
    }),
  );
}
