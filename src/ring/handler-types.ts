/** The types by which `callOwner` follows the `handlers` of `joinRing`. */
import type { RingKey } from "./partition-map/keys.ts";
import type { Ring } from "./ring.ts";
import type { Timeout } from "./rpc/call-options.ts";
import type { KeyContext } from "./rpc/handlers.ts";

export interface HandlerContext extends KeyContext {
  /** For calls to other keys, which can't wait until `joinRing` has resolved. */
  readonly ring: Ring;
}

/** By method name. Annotate each payload, because `callOwner` takes its type from there. */
export type Handlers = Readonly<Record<string, (payload: never, context: HandlerContext) => unknown>>;

/** A handler without a parameter, or with an optional one, can be called without a payload. */
type CallArguments<H> = H extends (payload: infer P, context: never) => unknown
  ? undefined extends P
    ? [payload?: P, timeout?: Timeout]
    : [payload: P, timeout?: Timeout]
  : never;

/** A ring whose `callOwner` knows the payloads and results of its `handlers`. */
export interface RingWithHandlers<H extends Handlers> extends Ring {
  callOwner<M extends keyof H & string>(
    key: RingKey,
    method: M,
    ...rest: CallArguments<H[M]>
  ): Promise<Awaited<ReturnType<H[M]>>>;
  callOwner<R = unknown, M extends string = string>(
    key: RingKey,
    method: Exclude<M, keyof H>,
    payload?: unknown,
    timeout?: Timeout,
  ): Promise<R>;
}
