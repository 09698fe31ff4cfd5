/** Takes the owner's answer to a load that a replica has answered first. A token would hold up other callers, and is returned. */
import type { Request } from "../../engine/keyspace/operation.ts";
import { Status } from "../../engine/operations/types/load-completion.ts";
import { abandonOf, isLoaded, loadedOf } from "../../engine/operations/types/loads.ts";
import type { Result } from "../../engine/results/result.ts";
import type { Answer } from "./client-answer.ts";
import type { RoutingContext } from "./routing-context.ts";

const ignoring = { done(): void {}, failed(): void {} };

export class UnwantedLoad implements Answer {
  readonly deadlineMs: number;
  readonly deadlineAtMs: number;
  readonly span: undefined;
  readonly #router: RoutingContext;
  readonly #key: Buffer;

  constructor(router: RoutingContext, load: Request) {
    this.#router = router;
    this.#key = load.keys[0]!.buffer;
    this.deadlineMs = router.ring.config.requestDeadlineMs;
    this.deadlineAtMs = router.runtime.monotonicMs() + this.deadlineMs;
  }

  defer(): void {}

  extendDeadline(): boolean {
    return false;
  }

  waits(): number {
    return this.deadlineAtMs;
  }

  done(_number: number, result: Result): void {
    const loaded = isLoaded(result) ? loadedOf(result) : undefined;
    if (loaded?.status !== Status.granted) return;
    const request = abandonOf(this.#key, loaded.token, { outcome: "declined" });
    this.#router.executeInternal(request, this.deadlineMs, ignoring);
  }

  failed(): void {}
}
