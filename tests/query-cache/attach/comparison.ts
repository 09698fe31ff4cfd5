/** Compares an attached connection with a plain one, on random schemas, statements and writes. */
import type { Client, QueryConfig } from "pg";
import { expect, vi } from "vitest";
import { ChangeLog } from "../../../src/query-cache/change-log.ts";
import { testSeed } from "../../support/seed.ts";
import type { useServer } from "../shop.ts";
import { attach } from "./application.ts";

export interface Workload {
  schema(): { sql: string; tables: Record<string, string[]> };
  query(): { text: string; values: unknown[] };
  /** Another application commits `before`, and a few new queries run, before the attached one commits `sql`. */
  write(): { table: string; sql: string; before?: string };
}

type Server = ReturnType<typeof useServer>;

export const seeds = Array.from({ length: Number(process.env.SQL_SCHEMAS ?? 4) }, (_, i) => testSeed + i);

function resultOf(client: Client, query: QueryConfig): Promise<string> {
  return client.query(query).then(
    ({ rows }) =>
      rows
        .map((row) => JSON.stringify(row))
        .sort()
        .join(),
    String,
  );
}

/** Makes `write` commit just after the reading of the log that `read` starts, if any. */
async function writeDuring(read: () => Promise<unknown>, write: () => Promise<unknown>): Promise<void> {
  let written: Promise<unknown> | undefined;
  const { readRows } = ChangeLog.prototype;
  const spy = vi.spyOn(ChangeLog.prototype, "readRows").mockImplementation(function (
    this: ChangeLog,
    ...args
  ) {
    return readRows.apply(this, args).finally(() => (written ??= write()));
  });
  await read().finally(() => spy.mockRestore());
  await (written ?? write());
}

/** Counts the results that a write has changed, and those that stayed cached although it wrote to one of their tables. */
export async function compare({ empty }: Server, random: Workload, queryCount = 150) {
  const shop = await empty();
  const { sql, tables } = random.schema();
  await shop.sql(sql);
  const [writer, app, plain] = [
    await attach(shop, { tables }),
    await attach(shop, { tables }),
    await shop.connect(),
  ];
  const previous = new Map(Array.from({ length: queryCount }, () => [random.query(), ""]));
  const counts = { changed: 0, kept: 0 };
  const { stream } = app.client.connection as unknown as { stream: { bytesWritten: number } };
  for (let round = 0; round < 25; round++) {
    const { table, sql: write, before } = random.write();
    if (before !== undefined) {
      await plain.query(before);
      for (const query of Array.from({ length: 10 }, () => random.query()))
        previous.set(query, await resultOf(app.client, query));
    }
    // In every third round, another write makes the application read the log while this one commits.
    if (round % 3 < 2) await writer.rows(write);
    else {
      await writer.rows(`DELETE FROM ${Object.keys(tables)[0]} WHERE false`);
      await writeDuring(
        () => app.rows(`SELECT count(*) FROM ${Object.keys(tables)[0]}`),
        () => writer.rows(write),
      );
    }
    for (const [query, last] of previous) {
      const { bytesWritten } = stream;
      // An error suspends the hits of its process, which would hide the next statements' wrong ones.
      const hasFailed = last.startsWith("error: ");
      const [actual, expected] = await Promise.all(
        [(hasFailed ? writer : app).client, plain].map((client) => resultOf(client, query)),
      );
      expect(actual, `wrong result of ${JSON.stringify(query)} after ${write}`).toBe(expected);
      if (round > 1 && expected !== last) counts.changed++;
      if (!hasFailed && stream.bytesWritten === bytesWritten && query.text.includes(`public.${table}`))
        counts.kept++;
      previous.set(query, expected!);
    }
  }
  return counts;
}

export async function expectWrongResult(
  server: Server,
  workloadOf: (seed: number) => Workload,
  queryCount?: number,
): Promise<void> {
  await expect(async () => {
    for (let i = 0; i < 30; i++) await compare(server, workloadOf(testSeed + i), queryCount);
  }).rejects.toThrow("wrong result");
}
