/** Combines the figures and warnings of `getOrSet` with those of an attached driver. */
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { Attachment } from "../attach/attachment.ts";
import type { SharedParts } from "../attach/parts.ts";
import { bypassWarning } from "../query-warnings.ts";
import type { Refusal } from "../refusals.ts";
import { advisorOf } from "./advisor.ts";

export function statusOf(parts: SharedParts, attachment: Attachment | undefined): QueryCacheStatus {
  const { database, installer, reader, stranded, warnings } = parts;
  const own = attachment === undefined || attachment.isClosed || reader.isUsed ? [parts] : [];
  const used = attachment === undefined ? own : [attachment.parts, ...own];
  const { state, failure, lagMs } = used
    .map(({ freshness }) => freshness)
    .sort((a, b) => a.lagMs - b.lagMs)[0]!;
  const total = (figure: "invalidations" | "resets"): number =>
    used.reduce((sum, { follower }) => sum + follower[figure], 0);
  const coverage = state instanceof Error ? undefined : state?.coverage;
  const outage = failure ?? (state instanceof Error ? state : stranded.check());
  const bypasses = outage ? [{ error: outage, table: undefined }] : (coverage?.gaps ?? []);
  const isUnexpected = (problem: Refusal): boolean => !warnings.isExpected(problem);
  const { attached, results, tables, statements, ...answer } = attachment?.status(advisorOf(parts)) ?? {};
  return {
    ...answer,
    database: database.target.location,
    ...(state !== undefined && { lag_ms: Math.round(lagMs) }),
    invalidations: total("invalidations"),
    resets: total("resets"),
    bypassed_reads: warnings.bypassedReads,
    warnings: bypasses
      .filter(({ error }) => isUnexpected(error))
      .map(({ error, table }) => bypassWarning(error, table && `Queries of ${table}`))
      .concat(
        coverage?.warnings.filter(isUnexpected).map(({ message }) => message) ?? [],
        attachment?.warnings ?? [],
      )
      .concat(installer?.problems.warnings ?? [], reader.factories.warnings),
    ...(attachment && { attached, results, tables, statements }),
  };
}
