/** Compares docs/reference/limits.md with the limits that the source exports. */
import { expect, test } from "vitest";
import { textOf } from "../../site/pages.ts";
import { failedInvalidationsMax } from "../../src/adapters/shared/failed-invalidations.ts";
import { bounds } from "../../src/config/bounds.ts";
import { defaultNodeConfig, exemptShare, unsavedShare } from "../../src/config/config.ts";
import { expiresAtMsMax, keySizeBytesMax, valueSizeBytesMax } from "../../src/engine/keyspace/limits.ts";
import { answerBytesMax, answerMembersMax } from "../../src/engine/keyspace/packed.ts";
import { defaultHttpLimits } from "../../src/http/connection/limits.ts";
import { jsonDepthMax } from "../../src/http/json/json-fields.ts";
import { timestampFrom } from "../../src/input/duration.ts";
import { patternSizeBytesMax } from "../../src/input/glob.ts";
import { saveMsMax } from "../../src/library/backed/saving.ts";
import { hardTimeoutMsOf } from "../../src/library/options/load-options.ts";
import { updateAttemptsMax } from "../../src/library/updates/updates.ts";
import { waitersMax } from "../../src/node/routing/waiting-room.ts";
import { feedsMax } from "../../src/node/watches/change.ts";
import { depthMax } from "../../src/query-cache/analysis/tree.ts";
import { lengthMax } from "../../src/query-cache/attach/statements.ts";
import { defaultLimits } from "../../src/query-cache/engine/parts.ts";
import { tablesMax } from "../../src/query-cache/install/auto-planner.ts";
import { memoryBytesMax } from "../../src/redis/lua/instance.ts";
import { channelBytesMax } from "../../src/redis/pubsub/topics.ts";
import { defaultRedisLimits, defaultScriptTimeoutMs } from "../../src/redis/resp/limits.ts";
import { watchersMax } from "../../src/reports/cluster-view.ts";
import { waitingCallsMax } from "../../src/ring/rpc/dispatcher.ts";
import { methodSizeBytesMax, rpcPayloadSizeBytesMax } from "../../src/ring/rpc/rpc.ts";
import { databaseCount } from "../../src/storage/databases.ts";
import { tagBytesMax, tagsMax } from "../../src/storage/extension.ts";
import { invalidationsMax } from "../../src/storage/invalidations.ts";
import { namespacesMax } from "../../src/telemetry/metrics/namespaces.ts";
import { patternsMax } from "../../src/users/user.ts";
import { usersMax } from "../../src/users/user-lines.ts";

const mib = 1024 * 1024;
const units = { KiB: 1024, MiB: mib, GiB: 1024 * mib, ms: 1, s: 1_000, min: 60_000, h: 3_600_000, "%": 0.01 };

/** The quantities in the Value column of a row, as bytes, milliseconds, shares or counts. */
function quantitiesOf(limit: string): number[] {
  const row = textOf("docs/reference/limits.md")
    .split("\n")
    .find((line) => line.startsWith(`| ${limit} |`));
  const value = row?.split("|")[2] ?? "";
  return [...value.matchAll(/(?<![\w-])(\d+(?:,\d{3})*) ?(%|(?:[KMG]iB|ms|s|min|h)\b)?/g)].map(
    ([, digits, unit]) =>
      Number(digits!.replaceAll(",", "")) * (unit ? units[unit as keyof typeof units] : 1),
  );
}

function rangeAndDefault(option: keyof typeof bounds.ranges): number[] {
  const { min, max } = bounds.ranges[option];
  return [min, max, defaultNodeConfig[option]!];
}

/** For each row, the quantities with which its value begins. */
const limits: Record<string, number[]> = {
  Key: [keySizeBytesMax],
  Value: [valueSizeBytesMax],
  "Tags of an entry": [tagsMax, tagsMax - 1],
  "Length of a tag": [tagBytesMax],
  "Full name of a namespace that you `clear`": [tagBytesMax - 1],
  "A TTL given as a number": [timestampFrom],
  "Expiry time": [new Date(expiresAtMsMax).getUTCFullYear()],

  "Duration of a call": [defaultNodeConfig.requestDeadlineMs, bounds.ranges.requestDeadlineMs.max],
  "Duration of a factory": [hardTimeoutMsOf()],
  "Consecutive conflicts of one `update`": [updateAttemptsMax],
  "Watches on a node": [feedsMax],
  "Namespaces in the metrics of a process": [namespacesMax],

  "Entries of a node, including replicas": [bounds.bytesMin.maxMemory],
  "Entries that are exempt from eviction, such as sessions": [exemptShare],
  "Buffers for requests, replies and queues": [bounds.bytesMin.maxBuffers],
  "Operations that wait for their partitions on a node": [waitersMax],
  "Invalidated tags that a partition hasn't swept yet": [invalidationsMax],
  "Attic of a data folder": [bounds.bytesMin.atticMax],

  Partitions: rangeAndDefault("partitions"),
  "Replicas of each partition": rangeAndDefault("backups"),
  "Request deadline": rangeAndDefault("requestDeadlineMs"),
  "Heartbeat interval": rangeAndDefault("heartbeatMs"),
  Lease: rangeAndDefault("leaseMs"),
  "Time to start": rangeAndDefault("startTimeoutMs"),
  "Time to become ready": rangeAndDefault("readyTimeoutMs"),
  "Time to hand over": rangeAndDefault("drainTimeoutMs"),
  "Wait for a stopped node's disk": rangeAndDefault("recoveryWaitMs"),
  "Patterns of keys that are exempt from eviction": [
    bounds.noEvict.patternsMax,
    bounds.noEvict.patternBytesMax,
  ],

  "HTTP connections": [defaultHttpLimits.connectionsMax],
  "Request line and headers": [defaultHttpLimits.headersSizeBytesMax],
  "JSON request body": [defaultHttpLimits.bodySizeBytesMax],
  "Nesting of a JSON body": [jsonDepthMax],
  "Time to send the headers": [defaultHttpLimits.headersTimeoutMs],
  "Time to send an HTTP request": [defaultHttpLimits.requestTimeoutMs],
  "Idle time of an HTTP connection": [defaultHttpLimits.keepAliveMs],
  "Event streams of a node, one for each open dashboard": [watchersMax],
  "Users in a users file": [usersMax],
  "Key or channel patterns of a user": [patternsMax],

  "Redis connections": [defaultRedisLimits.clientsMax],
  Databases: [databaseCount],
  "Part of a collection that one command returns": [answerMembersMax, answerBytesMax],
  "Size of a request": [defaultRedisLimits.requestBytesMax],
  "Arguments of a request": [defaultRedisLimits.argumentsMax],
  "Queued commands of a transaction": [defaultRedisLimits.requestBytesMax],
  "Channel name": [channelBytesMax],
  "Unread messages of a subscriber": [defaultRedisLimits.pubsubOutputBytesMax],
  "Glob pattern": [patternSizeBytesMax],
  "Running time of a script": [defaultScriptTimeoutMs(defaultNodeConfig.requestDeadlineMs)],
  "Memory of a script": [memoryBytesMax],

  "Delay until another program's commit shows": [defaultLimits.maxLagMs],
  "SQL text of a statement": [lengthMax],
  "Depth of a statement's syntax tree": [depthMax],
  "Tables that get triggers automatically": [tablesMax],

  "Unsaved entries on a node": [unsavedShare],
  "Duration of `save`": [saveMsMax],

  "Method name": [methodSizeBytesMax],
  "Payload or result of a call": [Math.ceil(rpcPayloadSizeBytesMax / mib) * mib],
  "Calls that wait on a node": [waitingCallsMax],
  "Failed invalidations that the Next.js or undici adapter keeps for a retry": [failedInvalidationsMax],
};

test("the limits page has the values of the source's constants and option bounds", () => {
  const documented = Object.entries(limits).map(([limit, { length }]) => [
    limit,
    quantitiesOf(limit).slice(0, length),
  ]);
  expect(Object.fromEntries(documented)).toEqual(limits);
});
