import type { Request } from "../../../src/engine/keyspace/operation.ts";
import type { CacheNode } from "../../../src/node/node.ts";
import { LockScope } from "../../../src/node/transactions/lock-scope.ts";
import { Via } from "../../../src/telemetry/metrics/operations.ts";
import { type Plain, plain } from "../node/ask.ts";

export interface HeldLocks {
  execute(request: Request): Promise<Plain>;
  release(): void;
}

/** Starts a transaction on the node, and resolves once it has locked the keys. It makes no progress by itself. */
export function holdLocks(node: CacheNode, ...keys: string[]): Promise<HeldLocks> {
  const scope = new LockScope(node.partitionCount);
  for (const key of keys) scope.addKey(Buffer.from(key));
  return new Promise((locked, failed) => {
    const running = node.transactions.run(
      { scope, execute: (request, done) => node.execute(request, done, undefined, Via.redis) },
      (transaction) => {
        const execute = (request: Request): Promise<Plain> =>
          new Promise((resolve, reject) =>
            transaction.execute(request, (error, result) => (error ? reject(error) : resolve(plain(result)))),
          );
        return new Promise((release) => locked({ execute, release }));
      },
    );
    running.catch(failed);
  });
}
