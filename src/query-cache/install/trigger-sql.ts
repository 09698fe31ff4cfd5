/** Generates a table's trigger function. Tables with other columns have other functions, because dynamic SQL would be planned for every write. */
import { layoutSql, primaryKeySql } from "../catalog-sql.ts";
import { hashPattern } from "../column-values.ts";
import { isCurrentSql, type Objects, revisionComment } from "../objects.ts";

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
/** How often a transaction may prune. With over 64 subtransaction IDs, it would slow down the reads of all sessions. */
const batchesMax = 50;

/** The placeholders of {@link bodyPattern}, which {@link triggerBodySql} fills in this order. */
const slot = {
  hashes: "%1$s",
  watched: "%2$L",
  layout: "%3$L",
  updatedColumns: "%4$s",
  sizes: "%5$s",
  nonKeyValues: "%6$s",
  names: "%7$L",
  values: "%8$s",
  mergeGuard: "%9$s",
};

/**
 * On a partitioned table, the transition tables of a MERGE omit the rows that change partition, and can have an inserted row in
 * place of an updated one.
 */
const misreportsUpdates = "TG_OP = 'UPDATE' AND current_setting('server_version_num')::int >= 150000";
/** These versions omit all rows of a MERGE if its statement also changes the table through WITH or a cascade. */
export const hidesMerges = `current_setting('server_version_num')::int <@ ANY ('{"[150000,150016)","[160000,160012)","[170000,170008)","[180000,180002)"}'::int4range[])`;

/**
 * A trigger isn't told the command. Under `condition`, a write therefore counts as a change of all rows unless the client has sent it
 * directly, which leaves one line of context, and its text rules out MERGE.
 */
const mergeGuard = (condition: string): string => `
      IF ${condition} THEN
        DECLARE callers text;
        BEGIN
          GET DIAGNOSTICS callers = PG_CONTEXT;
          IF strpos(callers, chr(10)) > 0 OR coalesce(octet_length(current_query()) > ${queryBytesMax}, true)
            OR current_query() COLLATE "C" ~* '[[:<:]](merge|execute)[[:>:]]' THEN hashes := NULL; END IF;
        END;
      END IF;`;

/** An expression for the function's body, given expressions for the table's OID and the names of its watched columns. */
export function triggerBodySql(objects: Objects, relation: string, watched: string): string {
  const list = (pattern: string, condition = "true"): string =>
    `string_agg(format(${pattern}, attname), ', ' ORDER BY attname) FILTER (WHERE ${condition})`;
  const byKind = (uncompared: string, variableLength: string, fixedLength: string): string =>
    list(
      `CASE WHEN attnum > ${comparedColumnsMax} THEN '${uncompared}' WHEN attlen < 0 THEN '${variableLength}' ELSE '${fixedLength}' END`,
    );
  // Unlike `<>`, comparing the stored bytes works for every type, tells 1.0 from 1.00, and calls no user-defined function.
  const differs = "record_image_ne(ROW(previous.%1$I), ROW(changed.%1$I))";
  const isLarge = `greatest(pg_column_size(previous.%1$I), pg_column_size(changed.%1$I)) > ${valueBytesMax}`;
  const ifUpdated = byKind(
    "%1$L",
    `CASE WHEN ${isLarge} OR ${differs} THEN %1$L END`,
    `CASE WHEN ${differs} THEN %1$L END`,
  );
  const values = byKind(
    "NULL::record",
    `CASE WHEN pg_column_size(%1$I) > ${valueBytesMax} THEN NULL ELSE ROW(%1$I) END`,
    "ROW(%1$I)",
  );
  return `(SELECT format($body$${bodyPattern(objects)}$body$,
      ${hashesSql(watched)}, ${watched}, ${layoutSql(relation)},
      coalesce(${ifUpdated}, 'NULL'),
      coalesce(${list("'pg_column_size(%I)'", "attlen < 0")}, '0'),
      ${list("'%I'", `attname <> ALL (${primaryKeySql(relation)})`)},
      array_agg(attname ORDER BY attname), coalesce(${values}, 'NULL::record'),
      concat((SELECT $guard$${mergeGuard(misreportsUpdates)}$guard$ FROM pg_partitioned_table WHERE partrelid = ${relation}),
        CASE WHEN ${hidesMerges} THEN $guard$${mergeGuard(hidesMerges)}$guard$ END))
    FROM pg_attribute WHERE attrelid = ${relation} AND attnum > 0 AND NOT attisdropped AND attgenerated <> 'v')`;
}

/** An expression for the list of hash expressions over the row `changed`. */
export function hashesSql(watched: string): string {
  return `(SELECT coalesce(string_agg(format($hash$${hashPattern}$hash$, name), ', '), 'NULL::bytea') FROM unnest(${watched}) name)`;
}

/**
 * The function must never fail the write. If it can't read a column, it retries without details, and then logs a change of all rows.
 * If it can't log at all, readers see that in the catalog. A transaction remembers these failures, because each caught error makes
 * PostgreSQL walk all its deferred trigger events. The INSERT is outside the exception block, where it would use a subtransaction ID.
 *
 * A connection compiles the body once per trigger, and keeps at least 7 kB for each expression that it has run. That is why
 * the function returns NEW, which needs no plan. An update never has more new rows than old ones, so only the old are counted.
 */
function bodyPattern(objects: Objects): string {
  const { schema, log } = objects;
  const failureSetting = `'ringcache.failed_' || ${slot.layout}`;
  const failure = `current_setting(${failureSetting}, true)`;
  const mayLogTo = (oid: string): string =>
    `has_table_privilege(${oid}, 'INSERT') AND NOT row_security_active(${oid})`;
  const mayLog = `${holds(log, "xid")} AND ${mayLogTo(`'${log}'::regclass`)}`;
  const hashesOf = (rows: string, countMax: number): string =>
    `ARRAY(SELECT ARRAY[${slot.hashes}] FROM ${rows} changed LIMIT ${countMax + 1})`;
  return `
    ${revisionComment}
    #variable_conflict use_column
    DECLARE may_log boolean; has_failed boolean; hashes bytea[]; details text[];
    BEGIN
      LOOP
        IF ${failure} <> '' THEN
          has_failed := true; hashes := NULL; details := NULL;
          may_log := CASE WHEN has_schema_privilege(to_regnamespace('"${schema}"'), 'USAGE') THEN ${mayLogTo(`to_regclass('${log}')`)} END;
          EXIT WHEN may_log IS NOT TRUE OR ${failure} = 'hashes';
        END IF;
        BEGIN
          IF TG_OP = 'UPDATE' AND has_failed IS NULL THEN
            -- One statement is enough for an update of one row that keeps its watched values.
            SELECT ${mayLog}, ARRAY[[${slot.hashes}]],
              CASE WHEN ${holds(log, "details")} AND NOT EXISTS (SELECT FROM old_rows OFFSET 1)
                THEN ARRAY['UPDATE', ${slot.layout}] || array_remove(ARRAY[${slot.updatedColumns}], NULL) END
              INTO may_log, hashes, details FROM old_rows previous, new_rows changed LIMIT 1;
            EXIT WHEN NOT (details && ${slot.watched});
          END IF;
          IF TG_OP IN ('INSERT', 'DELETE') THEN
            SELECT ${mayLog}, ${hashesOf("changed_rows", rowsMax)} INTO may_log, hashes;
            ${digestRows(log)}
          ELSIF TG_OP = 'UPDATE' THEN
            SELECT ${mayLog}, ${hashesOf("old_rows", 2 * rowsMax)} || ${hashesOf("new_rows", 2 * rowsMax)} INTO may_log, hashes;
            IF has_failed IS NULL AND details IS NULL AND array_length(hashes, 1) <= ${2 * rowsMax} THEN ${compareRows(log)} END IF;
          ELSE
            may_log := ${mayLog};
          END IF;
          EXIT;
        EXCEPTION WHEN OTHERS THEN
          PERFORM set_config(${failureSetting}, CASE WHEN has_failed THEN 'hashes' ELSE 'details' END, true);
        END;
      END LOOP;${slot.mergeGuard}
      IF may_log AND details IS NOT NULL THEN
        INSERT INTO ${log} (xid, relation, hashes, details) VALUES (pg_current_xact_id(), TG_RELID, hashes, details);
      ELSIF may_log AND hashes IS DISTINCT FROM '{}' THEN
        INSERT INTO ${log} (xid, relation, hashes) VALUES (pg_current_xact_id(), TG_RELID,
          CASE WHEN array_length(hashes, 1) <= CASE TG_OP WHEN 'UPDATE' THEN ${2 * rowsMax} ELSE ${rowsMax} END THEN hashes END);
      END IF;
      ${pruneSometimes(objects)}
      RETURN NEW;
    END`;
}

/**
 * An expression that the planner reduces to true. Its statement still locks the log against DDL, faster than LOCK would, and fails
 * if the log or the column is missing. A log that an earlier release has created has no `details`.
 */
function holds(log: string, column: "xid" | "details"): string {
  return `(true OR EXISTS (SELECT l.${column} FROM ${log} l))`;
}

/** Pairs the values of the old and new rows by position. A join could be planned as a nested loop, which takes quadratic time. */
function compareRows(log: string): string {
  const each = (array: string, rows: string): string => `unnest(ARRAY(SELECT ${array} FROM ${rows}))`;
  return `details := ARRAY['UPDATE', ${slot.layout}] || ARRAY(SELECT DISTINCT name FROM (
              SELECT ${each(`${slot.names}::text[]`, "new_rows")} AS name,
                ${each(`ARRAY[${slot.values}]`, "old_rows")} AS old_value,
                ${each(`ARRAY[${slot.values}]`, "new_rows")} AS new_value) pairs WHERE record_image_ne(old_value, new_value) IS NOT false)
              WHERE ${holds(log, "details")} AND (SELECT count(*) FROM old_rows) = (SELECT count(*) FROM new_rows);`;
}

/** A delete, and the later inserts of its transaction, get salted digests of their rows. */
function digestRows(log: string): string {
  const salt = "current_setting('ringcache.salt', true)";
  const newSalt = "set_config('ringcache.salt', gen_random_uuid()::text, true)";
  // The binary format of a row depends on no setting but the client's encoding.
  const salted = (row: string): string =>
    `left(encode(sha256(textsend(${salt}) || record_send(${row})), 'hex'), 16)`;
  return `IF has_failed IS NULL AND array_length(hashes, 1) <= ${rowsMax} AND pg_client_encoding() = 'UTF8'
              AND (${salt} <> '' OR TG_OP = 'DELETE' AND ${newSalt} <> '') THEN
              details := ARRAY[TG_OP, ${slot.layout}] || ARRAY(SELECT CASE WHEN greatest(0, ${slot.sizes}) <= ${valueBytesMax}
                THEN ${salted(`ROW(${slot.nonKeyValues})`)} || ${salted("changed.*")} END FROM changed_rows changed) WHERE ${holds(log, "details")};
            END IF;`;
}

/**
 * About one call in 251 prunes an abandoned log. Each batch uses a subtransaction ID, so a transaction's batches get larger and rarer.
 * Under SERIALIZABLE, reading the log could abort any concurrent writer. Under REPEATABLE READ, a conflict only raises an error
 * here, but the prune function of an earlier release could delete rows that a reader needs.
 */
function pruneSometimes({ log, prune }: Objects): string {
  const setting = "'ringcache.batch'";
  // `random()` would disturb a writer that has called `setseed`.
  const micros = "(date_part('epoch', clock_timestamp()) * 1e6)::bigint";
  const since = `now() - interval '${abandonedAfter}'`;
  return `IF mod(${micros}, 251) = 0 AND current_setting(${setting}, true) IS DISTINCT FROM '${batchesMax + 1}' THEN BEGIN
        EXECUTE $prune$SELECT ${prune}('${abandonedAfter}', 1000 * batch), set_config(${setting}, (batch + 1)::text, true)
          FROM coalesce(nullif(current_setting(${setting}, true), '')::int, 1) batch
          WHERE CASE WHEN mod(${micros}, batch) > 0 THEN false
            WHEN current_setting('transaction_isolation') = 'serializable' THEN false
            WHEN current_setting('transaction_isolation') = 'repeatable read' AND NOT ${isCurrentSql(`pg_get_functiondef('${prune}'::regproc)`)} THEN false
            ELSE coalesce((SELECT (head->'is_abandoned')::boolean OR (head->>'pending_at')::timestamptz < ${since}
              FROM ${log} WHERE xid = '0' LIMIT 1), pg_postmaster_start_time() < ${since}) END$prune$;
      EXCEPTION WHEN OTHERS THEN PERFORM set_config(${setting}, '${batchesMax + 1}', true);
      END; END IF;`;
}
