/** Renews the locks of `withLock` while the application's event loop is blocked. */
import type { Timer } from "../../../base/runtime.ts";
import { Code, ofKey, type Request } from "../../../engine/keyspace/operation.ts";
import { foundOf, storedOf } from "../../../engine/operations/types/entries.ts";
import { type Result, succeeded } from "../../../engine/results/result.ts";
import type { DirectNode } from "../../node/direct-node.ts";
import { lockWriteOf } from "../../node/lock-write.ts";
import type { HeldLock } from "../../node/node-handle.ts";
import type { FromNode, KeepLock } from "../shared/messages.ts";

/** The share of the TTL since the last renewal. It is later than the application's own renewal, which thus comes first. */
const renewAfterShare = 1 / 3;
/** How many TTLs after the application's last renewal the process counts as hung. */
const blockedTtlsMax = 10;
const retryMsMax = 100;

export class LockRenewals {
  readonly #handle: DirectNode;
  readonly #post: (message: FromNode) => void;
  /** Each lock's next renewal, by ID. */
  readonly #timers = new Map<number, Timer>();

  constructor(handle: DirectNode, post: (message: FromNode) => void) {
    this.#handle = handle;
    this.#post = post;
  }

  keep({ id, lock, sentAtMs }: KeepLock): void {
    const { runtime } = this.#handle;
    const { ttlMs } = lock;
    // The threads' clocks may have different origins. The message's delay only makes a renewal seem older than it is.
    const offsetMs = sentAtMs - runtime.monotonicMs();
    const nowMs = (): number => runtime.monotonicMs() + offsetMs;
    const renewAt = (dueAtMs: number): void => {
      const timer = runtime.after(dueAtMs - nowMs(), async () => {
        const atMs = nowMs();
        const mayRenew = atMs < sentAtMs + blockedTtlsMax * ttlMs;
        const outcome = mayRenew ? await this.#renew(lock).catch(() => "failed") : "lost";
        if (this.#timers.get(id) !== timer) return;
        if (outcome === "lost") this.drop(id);
        else if (outcome === "failed") renewAt(nowMs() + Math.min(retryMsMax, renewAfterShare * ttlMs));
        else {
          this.#post({ type: "lockRenewed", id, atMs });
          renewAt(atMs + renewAfterShare * ttlMs);
        }
      });
      this.#timers.set(id, timer);
    };
    renewAt(lock.confirmedAtMs + renewAfterShare * ttlMs);
  }

  drop(id: number): void {
    this.#timers.get(id)?.cancel();
    this.#timers.delete(id);
  }

  /** Reads the lock first, because the application's renewals change its version. */
  async #renew({ key, holder, ttlMs }: HeldLock): Promise<"renewed" | "failed" | "lost"> {
    const [keyBytes, holderBytes] = [Buffer.from(key, "latin1"), Buffer.from(holder, "latin1")];
    const version = await this.#execute(ofKey(Code.find, keyBytes), (result) => {
      const found = foundOf(succeeded(result));
      return found?.value.equals(holderBytes) === true ? found.version : undefined;
    });
    if (version === undefined) return "lost";
    const write = lockWriteOf(keyBytes, holderBytes, ttlMs, version);
    return (await this.#execute(write, (result) => storedOf(succeeded(result)))).stored
      ? "renewed"
      : "failed";
  }

  /** A result's bytes are valid only during `decode`. */
  #execute<R extends Result, T>(request: Request<R>, decode: (result: R) => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#handle.execute(request, (error, result) =>
        error === undefined ? resolve(Promise.try(decode, result as R)) : reject(error),
      );
    });
  }
}
