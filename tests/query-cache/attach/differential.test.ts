/** The differential test of name resolution, filters and signals. */
import { expect, onTestFinished, test, vi } from "vitest";
import { SignalKey } from "../../../src/library/requests/signal-key.ts";
import { Clock } from "../../../src/query-cache/attach/clock.ts";
import { UnloggedTables } from "../../../src/query-cache/attach/unlogged-tables.ts";
import { Follower } from "../../../src/query-cache/follower.ts";
import { Freshness } from "../../../src/query-cache/freshness.ts";
import { SignalWatcher } from "../../../src/query-cache/signals.ts";
import { Random } from "../../simulation/random.ts";
import { useServer } from "../shop.ts";
import { compare, expectWrongResult, seeds } from "./comparison.ts";
import { RandomSql } from "./random-sql.ts";

const server = useServer();
const workloadOf = (seed: number) => new RandomSql(new Random(seed));

test.for(seeds)("every result equals that of a plain connection (seed %i)", async (seed) => {
  const { changed, kept } = await compare(server, workloadOf(seed));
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
    await expectWrongResult(server, workloadOf);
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
  await expectWrongResult(server, workloadOf);
});
