/** Generates a table's trigger function. Tables with other columns have other functions, because dynamic SQL would be planned for every write. */
import { layoutSql, primaryKeySql } from "../catalog-sql.ts";
import { hashPattern } from "../column-values.ts";
import type { Objects } from "../objects.ts";

/** If no reader has pruned the log for this long, the triggers prune it. */
const abandonedAfter = "30 min";
/** A statement that changes more rows is logged as a change of all rows. */
const rowsMax = 100;
/** A larger value always counts as changed, because comparing it would fetch it from the TOAST table. */
const valueBytesMax = 2_000;
/** Later columns always count as changed, because each comparison adds about 3 µs to a statement. */
const comparedColumnsMax = 100;
/** A longer query isn't searched for MERGE, because each statement of a script would search all of it. */
const queryBytesMax = 100_000;

/** The placeholders of {@link bodyPattern}, which {@link triggerBodySql} fills in this order. */
const slot = {
  hashes: "%1$s",
  watched: "%2$L",
  layout: "%3$L",
  updatedColumns: "%4$s",
  sizes: "%5$s",
  nonKeyValues: "%6$s",
  mergeGuard: "%7$s",
};

/**
 * Part of a partitioned table's function. There, the transition tables of a MERGE omit the rows that change partition,
 * and can have an inserted row in place of an updated one. A trigger isn't told the command, so an update counts as a change
 * of all rows unless the client has sent it directly, which leaves one line of context, and its text rules out MERGE.
 */
const mergeGuard = `
      IF TG_OP = 'UPDATE' AND current_setting('server_version_num')::int >= 150000 THEN
        DECLARE callers text;
        BEGIN
          GET DIAGNOSTICS callers = PG_CONTEXT;
          IF strpos(callers, chr(10)) > 0 OR coalesce(octet_length(current_query()) > ${queryBytesMax}, true)
            OR current_query() COLLATE "C" ~* '[[:<:]](merge|execute)[[:>:]]' THEN hashes := NULL; END IF;
        END;
      END IF;`;

const updatedColumns = `array_remove(ARRAY[${slot.updatedColumns}], NULL)`;

/** An expression for the function's body, given expressions for the table's OID and the names of its watched columns. */
export function triggerBodySql(objects: Objects, relation: string, watched: string): string {
  const list = (pattern: string, condition = "true"): string =>
    `string_agg(format(${pattern}, attname), ', ' ORDER BY attname) FILTER (WHERE ${condition})`;
  // Unlike `<>`, comparing the stored bytes works for every type, tells 1.0 from 1.00, and calls no user-defined function.
  const differs = "record_image_ne(ROW(previous.%1$I), ROW(changed.%1$I))";
  const isLarge = `greatest(pg_column_size(previous.%1$I), pg_column_size(changed.%1$I)) > ${valueBytesMax}`;
  const ifUpdated = `CASE WHEN attnum > ${comparedColumnsMax} THEN '%1$L'
      WHEN attlen < 0 THEN 'CASE WHEN ${isLarge} OR ${differs} THEN %1$L END' ELSE 'CASE WHEN ${differs} THEN %1$L END' END`;
  return `(SELECT format($body$${bodyPattern(objects)}$body$,
      ${hashesSql(watched)}, ${watched}, ${layoutSql(relation)},
      coalesce(${list(ifUpdated)}, 'NULL'),
      coalesce(${list("'pg_column_size(changed.%I)'", "attlen < 0")}, '0'),
      ${list("'changed.%I'", `attname <> ALL (${primaryKeySql(relation)})`)},
      (SELECT $guard$${mergeGuard}$guard$ FROM pg_partitioned_table WHERE partrelid = ${relation}))
    FROM pg_attribute WHERE attrelid = ${relation} AND attnum > 0 AND NOT attisdropped AND attgenerated <> 'v')`;
}

/** An expression for the list of hash expressions over the row `changed`. */
export function hashesSql(watched: string): string {
  return `(SELECT coalesce(string_agg(format($hash$${hashPattern}$hash$, name), ', '), 'NULL::bytea') FROM unnest(${watched}) name)`;
}

/**
 * The function must never fail the write. If it can't read a column, it logs no details, or a change of all rows; if it can't log
 * at all, readers see that in the catalog. The INSERT is outside the exception block, where it would use a subtransaction ID per
 * statement. About one call in 251 prunes an abandoned log, unless that could cause a serialization failure.
 */
function bodyPattern({ log, prune }: Objects): string {
  const setHashes = (rows: string, countMax: number): string =>
    `hashes := ARRAY(SELECT ARRAY[${slot.hashes}] FROM (${rows} LIMIT ${countMax + 1}) changed);
            IF array_length(hashes, 1) > ${countMax} THEN hashes := NULL; END IF;`;
  const lock = `LOCK ${log} IN ROW EXCLUSIVE MODE;`;
  const mayLog = `has_table_privilege('${log}'::regclass, 'INSERT') AND NOT row_security_active('${log}'::regclass)`;
  return `
    DECLARE may_log boolean; hashes bytea[]; details text[]; ringcache_salt text;
      may_prune boolean := mod(date_part('microseconds', clock_timestamp())::int, 251) = 0;
    BEGIN
      -- One statement is enough for an update of one row that keeps its watched values.
      IF TG_OP = 'UPDATE' THEN
        ${attempt(`${lock}
          SELECT ${mayLog}, ARRAY[[${slot.hashes}]], ${detailsOf(log, "'UPDATE'", updatedColumns)}
            INTO STRICT may_log, hashes, details FROM old_rows previous, new_rows changed LIMIT 2;`)}
      END IF;
      IF may_prune OR coalesce(details && ${slot.watched}, true) THEN BEGIN
        hashes := NULL;
        ${lock}
        may_log := ${mayLog};
        IF TG_OP = 'UPDATE' THEN
          ${setHashes("TABLE old_rows UNION ALL TABLE new_rows", 2 * rowsMax)}
        ELSIF TG_OP <> 'TRUNCATE' THEN
          ${setHashes("TABLE changed_rows", rowsMax)}
        END IF;
        IF details IS NULL AND hashes <> '{}' THEN ${setDetails(log)} END IF;
        IF may_prune THEN
          PERFORM ${prune}('${abandonedAfter}', 1000)
          WHERE current_setting('transaction_isolation') = 'read committed' AND coalesce(
            (SELECT (head->'is_abandoned')::boolean OR (head->>'pending_at')::timestamptz < now() - interval '${abandonedAfter}'
              FROM ${log} WHERE xid = '0' LIMIT 1),
            pg_postmaster_start_time() < now() - interval '${abandonedAfter}');
        END IF;
      EXCEPTION
        WHEN undefined_table OR invalid_schema_name OR insufficient_privilege THEN NULL;
        WHEN OTHERS THEN may_log := coalesce(may_log, true);
      END; END IF;${slot.mergeGuard}
      IF may_log AND details IS NOT NULL THEN
        INSERT INTO ${log} (xid, relation, hashes, details) VALUES (pg_current_xact_id(), TG_RELID, hashes, details);
      ELSIF may_log AND hashes IS DISTINCT FROM '{}' THEN
        INSERT INTO ${log} (xid, relation, hashes) VALUES (pg_current_xact_id(), TG_RELID, hashes);
      END IF;
      RETURN NULL;
    END`;
}

/** Compares the old and new rows of an update. A delete, and the later inserts of its transaction, get digests of their rows instead. */
function setDetails(log: string): string {
  const numbered = (rows: string): string => `(SELECT row_number() OVER () AS ringcache_row, * FROM ${rows})`;
  const columns = `ARRAY(SELECT DISTINCT unnest(${updatedColumns})
            FROM ${numbered("old_rows")} previous JOIN ${numbered("new_rows")} changed USING (ringcache_row))`;
  // The binary format of a row depends on no setting but the client's encoding.
  const salted = (row: string): string =>
    `left(encode(sha256(textsend(ringcache_salt) || record_send(${row})), 'hex'), 16)`;
  const digests = `ARRAY(SELECT CASE WHEN greatest(0, ${slot.sizes}) <= ${valueBytesMax}
              THEN ${salted(`ROW(${slot.nonKeyValues})`)} || ${salted("changed.*")} END FROM changed_rows changed)`;
  return `
          IF TG_OP = 'UPDATE' THEN
            ${attempt(`details := ${detailsOf(log, "'UPDATE'", columns)}
            WHERE (SELECT count(*) FROM old_rows) = (SELECT count(*) FROM new_rows);`)}
          ELSIF pg_client_encoding() = 'UTF8' THEN
            ringcache_salt := nullif(current_setting('ringcache.salt', true), '');
            IF TG_OP = 'DELETE' AND ringcache_salt IS NULL THEN
              ringcache_salt := set_config('ringcache.salt', gen_random_uuid()::text, true);
            END IF;
            IF ringcache_salt IS NOT NULL THEN ${attempt(`details := ${detailsOf(log, "TG_OP", digests)};`)} END IF;
          END IF;`;
}

/** The expression fails if an earlier release has created the log, which then lacks the column. */
function detailsOf(log: string, operation: string, items: string): string {
  return `CASE WHEN has_column_privilege('${log}'::regclass, 'details', 'INSERT') THEN ARRAY[${operation}, ${slot.layout}] || ${items} END`;
}

function attempt(statements: string): string {
  return `BEGIN ${statements} EXCEPTION WHEN OTHERS THEN NULL; END;`;
}
