/** The types, options and members exported by 0.1.0 to 0.8.0. The type check fails when one disappears. Only add to this list. */

import type * as keyv from "../../../src/adapters/keyv.ts";
import type * as next from "../../../src/adapters/next.ts";
import type * as postgres from "../../../src/adapters/postgres.ts";
import type * as rateLimit from "../../../src/adapters/rate-limit.ts";
import type * as session from "../../../src/adapters/session.ts";
import type * as undici from "../../../src/adapters/undici.ts";
import type * as unstorage from "../../../src/adapters/unstorage.ts";
import type * as main from "../../../src/index.ts";
import type * as register from "../../../src/register/index.ts";
import type * as ring from "../../../src/ring/index.ts";
import type * as testing from "../../../src/testing.ts";

export type Released = [
  Pick<
    main.Cache<unknown>,
    | "node"
    | "get"
    | "set"
    | "compareAndSet"
    | "delete"
    | "has"
    | "close"
    | "peek"
    | "getOrSet"
    | "getOrSetMany"
    | "invalidateTag"
    | "clear"
    | "entry"
    | "update"
    | "increment"
    | "expire"
    | "touch"
    | "getMany"
    | "setMany"
    | "deleteMany"
    | "keys"
    | "entries"
    | "watch"
    | "lock"
    | "namespace"
  >,
  Pick<main.Serializer<unknown>, "encode" | "decode">,
  Pick<main.SetOptions, "ttl" | "jitter" | "idle" | "stale" | "tags" | "signal" | "timeout">,
  Pick<
    main.StatsReport,
    | "node_id"
    | "entries"
    | "entries_with_ttl"
    | "partitions"
    | "partition_count"
    | "partition_copies"
    | "backup_partitions"
    | "backup_partition_count"
    | "backup_entries"
    | "under_replicated"
    | "memory_bytes"
    | "memory_max_bytes"
    | "total_expired_by_ttl"
    | "total_evicted"
    | "total_cleaned_by_release"
    | "total_partitions_lost"
    | "ring"
    | "total_hits"
    | "total_misses"
  >,
  Pick<
    main.StatusReport,
    | "platform"
    | "epoch"
    | "coordinator"
    | "coordination"
    | "backups"
    | "members"
    | "copies"
    | "under_replicated_partitions"
    | "copying_partitions"
    | "moving_partitions"
    | "unowned_partitions"
    | "unsettled_partitions"
    | "warnings"
    | "feature_level"
    | "clients"
    | "on_disks"
    | "on_one_disk_partitions"
  >,
  Pick<
    main.CacheNode,
    | "ring"
    | "nodeId"
    | "ready"
    | "execute"
    | "owner"
    | "stats"
    | "status"
    | "cluster"
    | "watch"
    | "unwatch"
    | "httpAddresses"
    | "lookUp"
    | "snapshot"
    | "metrics"
    | "copy"
    | "queues"
    | "drain"
    | "leave"
    | "close"
    | "namespaces"
    | "partitionCount"
    | "requireReady"
    | "whenReady"
    | "batch"
    | "watchKeys"
    | "near"
    | "ownReads"
    | "sign"
    | "exportPartition"
    | "evacuate"
  >,
  main.ErrorCode,
  main.Outcome,
  Pick<main.RingcacheError, "code" | "outcome" | "status">,
  Pick<
    main.NodeSnapshot,
    | "node"
    | "platform"
    | "incarnation"
    | "atMs"
    | "ready"
    | "isCoordinator"
    | "isConnected"
    | "epoch"
    | "leaseAgeMs"
    | "leaseMs"
    | "operations"
    | "hits"
    | "misses"
    | "waiting"
    | "owned"
    | "backup"
    | "memoryBytes"
    | "memoryMaxBytes"
    | "evicted"
    | "expired"
    | "partitionsLost"
    | "ownedStates"
    | "copyStates"
    | "moves"
    | "copyBytesSent"
    | "copyBytesReceived"
    | "cluster"
    | "peers"
    | "isStoring"
    | "differingSettings"
    | "clocksAheadMs"
    | "suspectedAddresses"
    | "featureLevels"
    | "release"
    | "namespaces"
    | "near"
    | "buffersBytes"
    | "buffersMaxBytes"
    | "clientsClosed"
    | "requestsRefused"
    | "disk"
    | "rejoins"
  >,
  Pick<main.Rates, "operationsPerSecond" | "failuresPerSecond" | "hitRatio" | "p50Ms" | "p99Ms">,
  Pick<main.Embedded, "store">,
  Pick<
    main.CreateCacheOptions<unknown>,
    | "serializer"
    | "onOwn"
    | "onRelease"
    | "defaults"
    | "maxMemory"
    | "maxBuffers"
    | "near"
    | "eviction"
    | "data"
    | "compress"
  >,
  ring.ErrorCode,
  ring.Outcome,
  Pick<ring.RingcacheError, "code" | "outcome" | "status">,
  ring.BroadcastResult,
  Pick<ring.Embedded, "store">,
  Pick<
    ring.MemberOptions,
    | "nats"
    | "log"
    | "node"
    | "platform"
    | "partitions"
    | "peerHost"
    | "peerPort"
    | "advertiseHost"
    | "advertiseHttp"
    | "advertiseRedis"
    | "backups"
    | "zone"
    | "maxMemoryBytes"
    | "eviction"
    | "requestDeadlineMs"
    | "heartbeatMs"
    | "leaseMs"
    | "drainTimeoutMs"
    | "natsFiles"
    | "peerTls"
    | "tlsFiles"
    | "secretFile"
    | "role"
    | "advertiseRedisCluster"
    | "startTimeoutMs"
    | "recoveryWaitMs"
    | "readyTimeoutMs"
  >,
  ring.PartitionsHook,
  Pick<
    ring.Ring,
    | "config"
    | "peers"
    | "coordination"
    | "nodeId"
    | "incarnation"
    | "table"
    | "coordinator"
    | "isMember"
    | "mayServe"
    | "state"
    | "partitionFor"
    | "nodeForPartition"
    | "nodeFor"
    | "isLeased"
    | "serves"
    | "backupsChanged"
    | "holds"
    | "ownsKey"
    | "ownedPartitions"
    | "onOwn"
    | "onRelease"
    | "handle"
    | "call"
    | "callOwner"
    | "broadcast"
    | "inside"
    | "stats"
    | "waitForNodes"
    | "waitForPartitions"
    | "rebalance"
    | "drain"
    | "close"
    | "stop"
    | "relay"
    | "clients"
    | "leaseLeftMs"
    | "aheadMs"
    | "departed"
    | "withoutDisk"
    | "hasOthers"
    | "withdraw"
    | "isClient"
    | "featureLevel"
  >,
  Pick<ring.RingEvents, "table" | "joined" | "left" | "lost" | "owned" | "lease" | "fenced" | "clients">,
  Pick<
    ring.RingStats,
    | "num_partitions"
    | "num_nodes"
    | "owned_partitions"
    | "is_coordinator"
    | "is_rebalancing"
    | "partitions_by_node"
  >,
  Pick<ring.CallContext, "from">,
  ring.Handler<unknown>,
  Pick<
    ring.Member,
    | "http"
    | "redis"
    | "zone"
    | "leaving"
    | "dead"
    | "host"
    | "port"
    | "id"
    | "incarnation"
    | "redisCluster"
    | "about"
  >,
  Pick<ring.Row, "owner" | "backups" | "term" | "since" | "came" | "wait" | "incoming" | "wanted" | "later">,
  Pick<ring.Table, "epoch" | "members" | "rows" | "writer" | "history" | "featureLevel" | "later">,
  Pick<ring.JoinRingOptions, "onOwn" | "onRelease">,
  main.EvictionPolicy,
  Pick<main.CallOptions, "signal" | "timeout">,
  Pick<main.CodecOptions<unknown>, "serializer" | "compress">,
  Pick<main.CompressOptions, "aboveBytes">,
  Pick<main.CacheDataOptions, "dir" | "fsync">,
  Pick<main.NearOptions, "maxMemory" | "consistency">,
  main.Duration,
  Pick<main.Entry<unknown>, "value" | "version" | "expiresAt" | "tags" | "isStale">,
  Pick<main.Stored, "stored" | "version">,
  main.Condition,
  Pick<main.EntryOptions, "ttl" | "jitter" | "idle" | "stale" | "tags">,
  Pick<main.FactoryContext<unknown>, "key" | "signal" | "stale" | "ttl" | "tags" | "skip" | "notModified">,
  Pick<main.InvalidateOptions, "mode" | "signal" | "timeout">,
  Pick<main.IterationOptions, "prefix" | "signal" | "timeout">,
  Pick<
    main.DefaultOptions,
    | "revalidate"
    | "softTimeout"
    | "hardTimeout"
    | "retryAfter"
    | "eager"
    | "negativeTtl"
    | "whenUnavailable"
    | "ttl"
    | "jitter"
    | "idle"
    | "stale"
    | "tags"
  >,
  Pick<
    main.LoadOptions,
    | "revalidate"
    | "softTimeout"
    | "hardTimeout"
    | "retryAfter"
    | "eager"
    | "negativeTtl"
    | "whenUnavailable"
    | "ttl"
    | "jitter"
    | "idle"
    | "stale"
    | "tags"
    | "signal"
    | "timeout"
  >,
  main.Factory<unknown>,
  Pick<main.ManyContext<unknown>, "keys" | "signal" | "of">,
  main.ManyFactory<unknown>,
  Pick<main.Lease, "token" | "renew" | "release">,
  Pick<main.LockOptions, "ttl" | "wait" | "signal" | "timeout">,
  Pick<main.Results<unknown>, "errors">,
  Pick<main.NamespaceOptions<unknown>, "defaults" | "serializer" | "compress">,
  main.SerializerName,
  main.Change,
  Pick<main.ClearChange, "type" | "prefix">,
  Pick<main.EntryChange, "type" | "key">,
  Pick<main.Gap, "type">,
  Pick<main.TagChange, "type" | "tag" | "mode">,
  Pick<main.WatchOptions, "key" | "prefix" | "signal">,
  Pick<keyv.KeyvStoreEntry, "key" | "value" | "ttl">,
  Pick<
    keyv.KeyvRingcache,
    | "opts"
    | "namespace"
    | "on"
    | "get"
    | "set"
    | "getMany"
    | "setMany"
    | "delete"
    | "deleteMany"
    | "has"
    | "hasMany"
    | "clear"
    | "iterator"
    | "disconnect"
  >,
  Pick<next.HandlerContext, "fs" | "serverDistDir">,
  Pick<next.GetContext, "kind" | "softTags">,
  Pick<next.SetContext, "fetchCache" | "tags" | "cacheControl">,
  Pick<next.Durations, "expire">,
  Pick<next.FoundValue, "value" | "lastModified" | "cacheControl">,
  Pick<next.CacheHandler, "get" | "set" | "revalidateTag" | "resetRequestCache">,
  Pick<next.UseCacheEntry, "value" | "tags" | "stale" | "timestamp" | "expire" | "revalidate">,
  Pick<next.UseCacheHandler, "get" | "set" | "refreshTags" | "getExpiration" | "updateTags">,
  Pick<next.NextCaches, "CacheHandler" | "useCacheHandler">,
  Pick<undici.RequestKey, "origin" | "method" | "path" | "headers">,
  Pick<
    undici.CachedResponse,
    | "statusCode"
    | "statusMessage"
    | "headers"
    | "vary"
    | "etag"
    | "cacheControlDirectives"
    | "cachedAt"
    | "staleAt"
    | "deleteAt"
  >,
  Pick<
    undici.FoundResponse,
    | "cacheControlDirectives"
    | "body"
    | "statusCode"
    | "statusMessage"
    | "headers"
    | "vary"
    | "etag"
    | "cachedAt"
    | "staleAt"
    | "deleteAt"
  >,
  Pick<undici.UndiciRingcache, "get" | "createWriteStream" | "delete">,
  Pick<unstorage.RingcacheDriverOptions, "ttl">,
  Pick<unstorage.ItemOptions, "ttl">,
  Pick<
    unstorage.RingcacheDriver,
    | "name"
    | "options"
    | "hasItem"
    | "getItem"
    | "getItems"
    | "getItemRaw"
    | "setItem"
    | "setItemRaw"
    | "removeItem"
    | "getKeys"
    | "clear"
    | "dispose"
  >,
  testing.TestCacheOptions<unknown>,
  Pick<
    testing.TestCache<unknown>,
    | "close"
    | "advance"
    | "node"
    | "get"
    | "peek"
    | "getOrSet"
    | "getOrSetMany"
    | "invalidateTag"
    | "clear"
    | "entry"
    | "set"
    | "compareAndSet"
    | "update"
    | "increment"
    | "delete"
    | "has"
    | "expire"
    | "touch"
    | "getMany"
    | "setMany"
    | "deleteMany"
    | "keys"
    | "entries"
    | "watch"
    | "lock"
    | "namespace"
  >,
  Pick<main.CreateCacheOptions<unknown>, keyof ring.MemberOptions>,
  Pick<ring.JoinRingOptions, keyof ring.MemberOptions>,
  Pick<main.Cache<unknown>, "pull">,
  Pick<main.CacheNode, "transactions" | "slowLog" | "slowOperations" | "serveScripts" | "storageState">,
  Pick<main.CreateCacheOptions<unknown>, "onError">,
  Pick<main.CacheDataOptions, "atticMax" | "atticFull">,
  Pick<main.LoadOptions, "forceFresh" | "onError">,
  Pick<main.ErrorContext, "key" | "namespace" | "reason">,
  main.ErrorHandler,
  Pick<main.Cache<unknown>, "whenJoined" | "bindToProcess" | "rateLimit">,
  Pick<main.CacheNode, "runtimeConfig" | "tryRead" | "namespaceUsage" | "clusterWarnings">,
  Pick<main.CreateCacheOptions<unknown>, "join" | "noEvict">,
  Pick<ring.MemberOptions, "coordination">,
  Pick<main.BindOptions, "reportReady">,
  Pick<main.DefaultOptions, "rethrow">,
  Pick<main.NamespacePolicy, "near" | "evict" | "failFast">,
  Pick<main.NamespaceOptions<unknown>, keyof main.NamespacePolicy>,
  Pick<main.RateLimit, "allowed" | "remaining" | "resetAt">,
  Pick<main.RateLimitOptions, "limit" | "window" | "signal" | "timeout">,
  Pick<main.NodeSnapshot, "warnings" | "certificatesRemainingMs" | "reads" | "exemptBytes">,
  Pick<main.StatusReport, "redis_port" | "eviction" | "awaited_disks">,
  main.Inferred<unknown, string>,
  main.Pairs<unknown>,
  keyv.KeyvRingcacheOptions,
  Pick<session.SessionStoreOptions, "namespace" | "ttl" | "evict">,
  Pick<
    session.RingcacheSessionStore,
    "get" | "set" | "touch" | "destroy" | "all" | "length" | "clear" | "regenerate" | "load" | "createSession"
  >,
  Pick<main.Cache<unknown>, "status" | "metrics" | "redisUrl">,
  Pick<main.SharedCache, keyof main.Cache<unknown>>,
  Pick<
    main.NodeOptions,
    keyof ring.MemberOptions | "maxMemory" | "maxBuffers" | "noEvict" | "membersLost" | "data" | "near"
  >,
  Pick<main.ValueOptions<unknown>, "serializer" | "compress" | "defaults" | "onError">,
  Pick<
    main.SharedCacheOptions<unknown>,
    | "redis"
    | keyof main.ValueOptions<unknown>
    | Exclude<keyof main.NodeOptions, "nats" | "maxMemoryBytes" | "advertiseRedis">
  >,
  Pick<main.CreateCacheOptions<unknown>, "membersLost">,
  Pick<main.ClearOptions, "only" | "signal" | "timeout">,
  Pick<main.RateLimitOptions, "name">,
  main.MembersLostPolicy,
  Pick<session.RingcacheSessionStore, "compareAndSet">,
  Pick<main.RateLimitOptions, "tolerance">,
  Pick<main.StatusReport, "query_caches">,
  Pick<session.SessionStoreOptions, "slack">,
  Pick<
    postgres.QueryCache,
    "getOrSet" | "sync" | "install" | "installSql" | "uninstall" | "status" | "close"
  >,
  Pick<postgres.QueryCacheOptions, "url" | "tables" | "maxLag">,
  Pick<postgres.QueryOptions, "reads" | keyof main.LoadOptions>,
  Pick<
    postgres.QueryCacheStatus,
    "database" | "lag_ms" | "invalidations" | "resets" | "bypassed_reads" | "warnings"
  >,
  postgres.Reads<postgres.Tables>,
  postgres.ColumnValue,
  Pick<main.NearOptions, "frozen">,
  Pick<postgres.QueryCache, "attach" | "uninstallSql">,
  Pick<postgres.QueryCacheStatus, "attached" | "statements">,
  Pick<
    postgres.StatementStatus,
    "statement" | "tables" | "calls" | "hits" | "hit_rate" | "saved_ms" | "reason"
  >,
  postgres.QueryCacheOptions<postgres.TableNames>,
  Pick<rateLimit.RateLimitStoreOptions, "name" | "tolerance">,
  Pick<
    rateLimit.ExpressStore,
    "prefix" | "init" | "get" | "increment" | "decrement" | "resetKey" | "resetAll"
  >,
  Pick<rateLimit.FastifyStore, "incr" | "read" | "child">,
  Pick<postgres.QueryCacheOptions, "except" | "maxMemory">,
  postgres.QueryCacheOptions<"auto">,
  Pick<postgres.QueryCacheStatus, "hit_rate" | "net_saved_ms" | "results" | "tables" | "time">,
  Pick<postgres.StatementStatus, "misses">,
  Pick<postgres.TableStatus, "table" | "hits" | "writes" | "trigger_ms" | "net_saved_ms" | "advice">,
  Pick<typeof register, "cache" | "queries">,
];
