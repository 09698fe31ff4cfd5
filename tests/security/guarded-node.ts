/**
 * A real node whose HTTP and Redis servers have users, and which records every operation that they submit.
 */

import { systemRuntime as runtime } from "../../src/base/runtime.ts";
import { defaultNodeConfig } from "../../src/config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../src/coordination/memory.ts";
import type { Operation, Request } from "../../src/engine/keyspace/operation.ts";
import type { Result } from "../../src/engine/results/result.ts";
import { type HttpApi, startHttp } from "../../src/http/server.ts";
import { CacheNode } from "../../src/node/node.ts";
import type { Done } from "../../src/node/protocol/answers.ts";
import type { Batch } from "../../src/node/routing/batch.ts";
import { ServiceSlot } from "../../src/node/service-slot.ts";
import { MemoryTransport } from "../../src/peers/memory-transport.ts";
import { type RedisServer, startRedis } from "../../src/redis/server/server.ts";
import { type Log, silentLog } from "../../src/telemetry/log.ts";
import { Via } from "../../src/telemetry/metrics/operations.ts";
import { type Rights, User } from "../../src/users/user.ts";
import { Users } from "../../src/users/users.ts";

/** A user whose password is the same as the name. */
export function userOf(name: string, rights: Rights): User {
  return new User(name, rights, name, async (password) => String(password) === name);
}

class RecordingService extends ServiceSlot {
  readonly operations: Operation[] = [];
  /** If true, the most common commands are batched, and aren't recorded. */
  hasBatch = false;

  override execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number): void;
  override execute(request: Request, done: Done, deadlineMs?: number): void {
    this.operations.push(...("parts" in request ? request.parts : [request]));
    super.execute(request, done, deadlineMs);
  }

  override batch(): Batch | undefined {
    return this.hasBatch ? super.batch() : undefined;
  }
}

export class GuardedNode {
  readonly service: RecordingService;
  readonly http: HttpApi;
  readonly redis: RedisServer;
  /** The admin operations that were requested, such as `drain`. */
  readonly adminCalls: string[];
  users!: Users;
  readonly #node: CacheNode;

  /** If `users` is undefined, the node has no authentication. */
  static async start(
    users: readonly User[] | undefined,
    hasBatch = false,
    log: Log = silentLog,
  ): Promise<GuardedNode> {
    const node = await CacheNode.start({
      config: { ...defaultNodeConfig, node: "a", partitions: 16, peerHost: "h", advertiseHost: "h" },
      ...{ coordination: new MemoryCoordination(new MemoryStore(runtime)), runtime, log: silentLog },
      transport: new MemoryTransport(runtime),
    });
    await node.ring.waitForPartitions();
    const service = new RecordingService("a", Via.redis);
    service.attach(node);
    service.hasBatch = hasBatch;
    const adminCalls: string[] = [];
    const access = users && new Users(users, runtime, log);
    const given = {
      ...{ host: "127.0.0.1", port: 0, service, log, runtime },
      users: access,
    };
    const control = {
      ...({ drainFrom: "anywhere", drainTimeoutMs: 1 } as const),
      drain: async () => void adminCalls.push("drain"),
      plan: async () => void adminCalls.push("plan"),
      forget: async () => void adminCalls.push("forget"),
      finishUpgrade: async () => adminCalls.push("upgrade"),
    };
    const http = await startHttp({ ...given, control });
    const redis = await startRedis({ ...given, ring: () => node.ring });
    return Object.assign(new GuardedNode(node, service, http, redis, adminCalls), { users: access });
  }

  private constructor(
    node: CacheNode,
    service: RecordingService,
    http: HttpApi,
    redis: RedisServer,
    adminCalls: string[],
  ) {
    this.#node = node;
    this.service = service;
    this.http = http;
    this.redis = redis;
    this.adminCalls = adminCalls;
  }

  async close(): Promise<void> {
    await Promise.all([this.http.close(), this.redis.close()]);
    await this.#node.close();
  }
}
