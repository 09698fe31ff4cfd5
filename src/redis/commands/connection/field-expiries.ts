/** Finds out when a tracked hash loses a field. That is not a write, so no owner reports it. */
import type { Timer } from "../../../base/runtime.ts";
import { nearestExpiriesOf } from "../../../engine/operations/types/field-expiry.ts";
import { isFailure } from "../../../engine/results/result.ts";
import { nearestTuple } from "../../../engine/results/tuples.ts";
import type { RedisContext } from "../../execution/session.ts";

/** Timers can't be much longer. A hash whose fields expire later is invalidated early. */
const delayMsMax = 2 ** 30;
/** Allows for rounding, so that a client doesn't read the field again. */
const marginMs = 2;

/** Calls `expired` in a later tick, once a field that exists now has expired, or if the owner can't be asked. */
export function onFieldExpiry(context: RedisContext, key: Buffer, expired: () => void): Timer {
  const { runtime, service } = context;
  const askedAtMs = runtime.monotonicMs();
  let isCancelled = false;
  let timer: Timer | undefined;
  service.execute(nearestExpiriesOf(Buffer.from(key)), (error, result) => {
    if (isCancelled) return;
    const { agoMs, leftMs } =
      error === undefined && !isFailure(result) ? nearestTuple.decode(result) : { agoMs: 0, leftMs: 0 };
    // The client's read may have been executed before this operation.
    if (agoMs >= 0 && agoMs <= runtime.monotonicMs() - askedAtMs + 1) timer = runtime.after(0, expired);
    else if (leftMs >= 0) timer = runtime.after(Math.min(leftMs + marginMs, delayMsMax), expired);
  });
  return {
    cancel() {
      isCancelled = true;
      timer?.cancel();
    },
  };
}
