/**
 * ringcache in an application's own process.
 *
 * ```ts
 * import { sharedCache } from "ringcache";
 * const cache = sharedCache<User>({ coordination: process.env.DATABASE_URL });
 * await cache.set("user:1", { name: "Alice" }, { ttl: 60 });
 * ```
 */

export { type ErrorCode, errorTable, type Outcome, RingcacheError } from "./base/errors.ts";
export type { EvictionPolicy, MembersLostPolicy } from "./config/config.ts";
export type { Duration } from "./config/durations.ts";
export { Cache, type Inferred } from "./library/cache.ts";
export { type CreateCacheOptions, createCache } from "./library/create-cache.ts";
export type { ClassesOption } from "./library/encoding/classes.ts";
export type { CodecOptions, CompressOptions } from "./library/encoding/codec.ts";
export { BatchError, type Results } from "./library/encoding/results.ts";
export type { Serializer, SerializerName } from "./library/encoding/serializers.ts";
export type { Entry, Stored } from "./library/entries.ts";
export type { ClearOptions, InvalidateOptions } from "./library/invalidating.ts";
export type { IterationOptions } from "./library/iteration.ts";
export type { Factory, FactoryContext } from "./library/loads/factory-call.ts";
export type { ManyContext, ManyFactory, Pairs } from "./library/loads/loading-many.ts";
export type { Lease, LockOptions } from "./library/locks.ts";
export type { Memoized, MemoizeOptions } from "./library/memoize.ts";
export type { NamespaceOptions } from "./library/namespaces.ts";
export type { CacheHookContext, HookCache } from "./library/node/hook-cache.ts";
export type { CacheDataOptions, NearOptions, NodeOptions } from "./library/node/node-options.ts";
export type { CallOptions } from "./library/options/calls.ts";
export type { Condition, EntryOptions, SetOptions } from "./library/options/entry-options.ts";
export type { ErrorContext, ErrorHandler } from "./library/options/hidden-errors.ts";
export type { DefaultOptions, LoadOptions } from "./library/options/load-options.ts";
export type { RateLimit, RateLimitOptions } from "./library/rate-limiting.ts";
export type { NamespacePolicy } from "./library/requests/scope.ts";
export { type SharedCache, type SharedCacheOptions, sharedCache } from "./library/shared-cache.ts";
export type { ValueOptions } from "./library/value-options.ts";
export type {
  Change,
  ClearChange,
  EntryChange,
  Gap,
  TagChange,
  WatchOptions,
} from "./library/watching.ts";
export type { LockContext, WithLockOptions } from "./library/with-lock.ts";
export { CacheNode } from "./node/node.ts";
export type { BindOptions } from "./process/process-binding.ts";
export type { StatsReport, StatusReport } from "./reports/report.ts";
export { Embedded } from "./ring/member-options.ts";
