/** Compares an attached connection with a plain one, on random schemas, statements and writes. */
import type { Client, QueryConfig } from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { SignalKey } from "../../../src/library/requests/signal-key.ts";
import { Clock } from "../../../src/query-cache/attach/clock.ts";
import { UnloggedTables } from "../../../src/query-cache/attach/unlogged-tables.ts";
import { ChangeLog } from "../../../src/query-cache/change-log.ts";
import { Follower } from "../../../src/query-cache/follower.ts";
import { Freshness } from "../../../src/query-cache/freshness.ts";
import { SignalWatcher } from "../../../src/query-cache/signals.ts";
import { Random } from "../../simulation/random.ts";
import { testSeed } from "../../support/seed.ts";
import { useServer } from "../shop.ts";
import { attach } from "./application.ts";
import { RandomSql } from "./random-sql.ts";

const { empty } = useServer();
const seeds = Array.from({ length: Number(process.env.SQL_SCHEMAS ?? 4) }, (_, i) => testSeed + i);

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
async function compare(seed: number) {
  const random = new RandomSql(new Random(seed));
  const shop = await empty();
  const { sql, tables } = random.schema();
  await shop.sql(sql);
  const [writer, app, plain] = [
    await attach(shop, { tables }),
    await attach(shop, { tables }),
    await shop.connect(),
  ];
  const previous = new Map(Array.from({ length: 150 }, () => [random.query(), ""]));
  const counts = { changed: 0, kept: 0 };
  const { stream } = app.client.connection as unknown as { stream: { bytesWritten: number } };
  for (let round = 0; round < 25; round++) {
    const write = random.write();
    // In every third round, another write makes the application read the log while this one commits.
    if (round % 3 < 2) await writer.rows(write);
    else {
      await writer.rows(`DELETE FROM ${Object.keys(tables)[0]} WHERE false`);
      await writeDuring(
        () => app.rows(`SELECT count(*) FROM ${Object.keys(tables)[0]}`),
        () => writer.rows(write),
      );
    }
    const table = `public.${/ (\w) /.exec(write)![1]}`;
    for (const [query, before] of previous) {
      const { bytesWritten } = stream;
      // An error suspends the hits of its process, which would hide the next statements' wrong ones.
      const hasFailed = before.startsWith("error: ");
      const [actual, expected] = await Promise.all(
        [(hasFailed ? writer : app).client, plain].map((client) => resultOf(client, query)),
      );
      expect(actual, `wrong result of ${JSON.stringify(query)} after ${write}`).toBe(expected);
      if (round > 1 && expected !== before) counts.changed++;
      if (!hasFailed && stream.bytesWritten === bytesWritten && query.text.includes(table)) counts.kept++;
      previous.set(query, expected!);
    }
  }
  return counts;
}

test.for(seeds)("every result equals that of a plain connection (seed %i)", async (seed) => {
  const { changed, kept } = await compare(seed);
  expect(changed).toBeGreaterThan(100);
  expect(kept).toBeGreaterThan(5);
});

test.for([
  ["an OR as an AND", "OR_EXPR", "AND_EXPR"],
  ["a NOT as an AND", "NOT_EXPR", "AND_EXPR"],
  ["the ON of a left join as a limit of its left side", "JOIN_LEFT", "JOIN_RIGHT"],
  ["the ON of a right join as a limit of its right side", "JOIN_RIGHT", "JOIN_LEFT"],
  ["the ON of a full join as a limit", "JOIN_FULL", "JOIN_INNER"],
  ["renamed columns as the table's", "colnames", "ignored"],
] as const)(
  "the comparison catches an analysis that treats %s",
  { timeout: 900_000 },
  async ([, right, wrong]) => {
    // The parser returns its trees as JSON.
    const { parse } = JSON;
    JSON.parse = (text, reviver) =>
      parse(/^\{"version":\d+,"stmts"/.test(text) ? text.replaceAll(right, wrong) : text, reviver);
    onTestFinished(() => void Object.assign(JSON, { parse }));
    await expect(async () => {
      for (let i = 0; i < 20; i++) await compare(testSeed + i);
    }).rejects.toThrow("wrong result");
  },
);

test.for([
  [
    "reads the signals after the log",
    () => {
      const observe = vi.spyOn(SignalWatcher.prototype, "observe");
      const { catchUpOnRows } = Follower.prototype;
      vi.spyOn(Follower.prototype, "catchUpOnRows").mockImplementation(async function (this: Follower) {
        const watcher = observe.mock.contexts.at(-1) as SignalWatcher;
        const isEnough = await catchUpOnRows.call(this);
        const suspend = vi.spyOn(Freshness.prototype, "suspend").mockReturnValue();
        await watcher.observe().finally(() => suspend.mockRestore());
        return isEnough;
      });
    },
  ],
  ["repeats the value of a signal", () => vi.spyOn(SignalKey.prototype, "read").mockResolvedValue("same")],
  [
    "sends no signal for a table with triggers",
    () => vi.spyOn(UnloggedTables.prototype, "hasAll").mockReturnValue(true),
  ],
  [
    "stamps a change with the count of the results before it",
    () => {
      const { isUnchanged } = Clock.prototype;
      vi.spyOn(Clock.prototype, "isUnchanged").mockImplementation(function (this: Clock, tags, since) {
        return isUnchanged.call(this, tags, since + 1);
      });
    },
  ],
] as const)("the comparison catches a protocol that %s", { timeout: 900_000 }, async ([, mutate]) => {
  mutate();
  onTestFinished(() => void vi.restoreAllMocks());
  await expect(async () => {
    for (let i = 0; i < 20; i++) await compare(testSeed + i);
  }).rejects.toThrow("wrong result");
});
