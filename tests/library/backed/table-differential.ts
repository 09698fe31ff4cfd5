/** One copy of a random table gets random calls through a backed cache, and another gets the same as plain statements. */
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { defaults, escapeIdentifier, type Pool, types } from "pg";
import { expect, onTestFinished } from "vitest";
import { versionsSql } from "../../../src/adapters/store.ts";
import { all, open, pool, poolOf, type Row, server, setTimeZone } from "./table-fixture.ts";

class Money {
  readonly #text: string;
  constructor(text: string) {
    this.#text = text;
  }
  toPostgres = () => this.#text;
}

const times = [
  ...["2024-07-01T12:00Z", "2024-11-03T05:30:00.5Z", "1880-01-01T00:00Z", "-000044-03-15T00:00Z"].map(
    (one) => new Date(one),
  ),
  ...[
    "2024-07-01T12:00:00.000Z",
    "2024-02-30T12:00:00.000Z",
    "2024-07-01",
    "2024-07-01 12:00:00.654321+05",
    "infinity",
    0,
  ],
  Temporal.Instant.from("2024-07-01T12:00:00.25Z"),
  Temporal.PlainDate.from("2024-03-01"),
  Temporal.PlainDateTime.from("2024-03-01T01:02:03"),
  Temporal.ZonedDateTime.from("2024-07-01T12:00[Europe/Berlin]"),
];
const integers = [0, -7, "+007", " 5 ", 32_768, 2 ** 31, 2n ** 53n + 3n, 1.5, "", true, 1e21];
const decimals = [
  0,
  -0,
  1.5,
  "-0.25",
  0.1 + 0.2,
  "1234.567",
  99_999.999,
  1e-7,
  1e39,
  1e-50,
  1e21,
  Number.NaN,
  -Infinity,
  "1,5",
  new Money("2.75"),
];
const texts = [
  "",
  "ab",
  "abc",
  "abcd",
  "ab   ",
  "😀😀😀",
  "a\ud83d",
  `'"\\{,}`,
  "NULL",
  5,
  true,
  { a: 1 },
  ["a"],
  new Date(0),
];
const documents = [
  {},
  [],
  { z: 1, a: [null, "\\u0000"] },
  [1, "a"],
  '{"a": 2}',
  '"text"',
  "text",
  5,
  false,
  { a: "\0" },
  { a: "\ud83d" },
  { at: new Date(0) },
];

/** By type: the text of the stored rows, and values of which the column takes some. */
const samples: Record<string, [stored: string, values: unknown[]]> = {
  smallint: ["1", integers],
  int: ["1", integers],
  bigint: ["9007199254740993", integers],
  numeric: ["0.12345678901234567890", decimals],
  "numeric(7, 2)": ["1.10", decimals],
  real: ["0.1", decimals],
  float8: ["0.7", decimals],
  boolean: ["true", [true, false, "no", "true", 0, 2]],
  text: ["old", texts],
  "varchar(3)": ["old", texts],
  "char(3)": ["o", texts],
  code: ["old", texts],
  uuid: [
    "00000000-0000-0000-0000-000000000001",
    ["A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "a0eebc999c0b4ef8bb6d6bb9bd380a11", "x"],
  ],
  mood: ["sad", ["glad", "sad", "Glad"]],
  bytea: ["\\x00", [Buffer.of(0, 92), Uint8Array.of(255), Buffer.of(), "text", "\\x0g"]],
  json: ['{"b":  1}', documents],
  jsonb: ['{"n": 12345678901234567890}', documents],
  document: ['"old"', documents],
  date: ["2020-02-29", times],
  timestamp: ["2020-03-08 02:30:00.123456", times],
  "timestamp(0)": ["2020-01-01 00:00:01", times],
  timestamptz: ["2020-01-01 00:00:00.123456+00", times],
  time: ["01:02:03", ["04:05", "25:00", Temporal.PlainTime.from("10:30"), new Date(0)]],
  interval: [
    "1 day 00:00:00.000001",
    ["2 hours", "P1Y", 90, "soon", Temporal.Duration.from({ hours: 2, minutes: 30 })],
  ],
  "interval minute": ["00:01:00", ["5", "2 minutes"]],
  point: ["(1,2)", ["(3,4)", { x: 1, y: 5 }]],
  inet: ["10.0.0.1", ["::1", "10.0.0.0/8", "10.0.0.256"]],
  pair: ["(1,a)", ["(2,b)", "(x,b)"]],
  "text[]": ["{old}", [[], ["", "null", null, 'a "b" \\'], [["a"], ["b"]], "{x}", "x", [1, true]]],
  "varchar(3)[]": ["{old}", [["abc"], ["abcd"]]],
  "int[]": ["{1}", [[1, "02"], [2 ** 31], [1.5], []]],
  "mood[]": ["{sad}", [["glad"], ["bad"], "glad"]],
  "jsonb[]": ["{1}", [[{ a: 1 }, "[2]"], ["x"]]],
  "timestamptz[]": ['{"2020-01-01 00:00+00"}', [[new Date(0), null], ["x"]]],
};
const names = ["a", "Name", "user", 'q"uote', "two words", "größe", "c0", "t", "constructor", "toString"];
const zones = ["UTC", "America/New_York", "Asia/Kathmandu"];
const parsers: Record<number, (text: string) => unknown>[] = [
  {},
  { 20: BigInt, 1700: (text) => new Money(text), 1114: (text) => new Date(`${text}Z`) },
  { 1082: String, 1114: String, 1184: String, 1186: String, 114: String, 16: String, 1009: String },
];
const grants = [
  "ALL",
  "ALL",
  "ALL",
  "SELECT, UPDATE",
  "SELECT, INSERT, DELETE",
  "SELECT, DELETE, INSERT (id, $1), UPDATE ($2)",
];
const features = ["plain", "partitioned", "generated", "policy"];

/** A pooler refuses the options that set a role and a time zone, so `isPooled` omits them. */
export async function compareWithPlainSql(seed: number, url: string, isPooled = false): Promise<void> {
  const numbers = await fc.sample(fc.noBias(fc.nat()), { seed, numRuns: 2_000 });
  const pick = <T>(list: readonly T[]): T => list[numbers.pop()! % list.length]!;
  const columns = [...new Set(Array.from({ length: 5 }, () => pick(names)))].map((name) => {
    const type = pick(Object.keys(samples));
    const constraint = pick(["", "", "", "NOT NULL", "DEFAULT", "NOT NULL DEFAULT"]);
    const stored = `'${samples[type]![0]}'`;
    return {
      name,
      type,
      stored,
      sql: escapeIdentifier(name),
      rest: constraint.replace("DEFAULT", `DEFAULT ${stored}`),
    };
  });
  const [feature, grant, only] = [
    pick(features),
    isPooled ? "ALL" : pick(grants),
    pick([undefined, undefined, columns[0]]),
  ];
  const [cached, plain, role] = ["cached", "plain", "role"].map((name) => `${name}${seed}_${+isPooled}`) as [
    string,
    string,
    string,
  ];
  await server.sql(`CREATE ROLE ${role}; GRANT ${role} TO app`);
  await pool.query(versionsSql(role));
  for (const table of [cached, plain])
    await pool.query(`CREATE TABLE ${table} (id int PRIMARY KEY, ${columns.map(({ sql, type, rest }) => `${sql} ${type} ${rest}`)}
      ${feature === "generated" ? ", twice int GENERATED ALWAYS AS (2 * id) STORED" : ""})
      ${feature === "partitioned" ? `PARTITION BY HASH (id); CREATE TABLE ${table}_0 PARTITION OF ${table} FOR VALUES WITH (MODULUS 1, REMAINDER 0)` : ""};
      ${feature === "policy" ? `ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY; CREATE POLICY every ON ${table} USING (true)` : ""};
      INSERT INTO ${table} VALUES ${[1, 2].map((id) => `(${id}, ${columns.map(({ stored }) => stored)})`)};
      GRANT ${grant.replace("$1", columns[0]!.sql).replace("$2", columns.at(-1)!.sql)} ON ${table} TO ${role}`);
  setTimeZone(pick(zones));
  defaults.parseInputDatesAsUTC = pick([false, true]);
  onTestFinished(() => void Object.assign(defaults, { parseInputDatesAsUTC: false }));
  const own = pick(parsers);
  const app = poolOf({
    connectionString: url,
    types: { getTypeParser: (oid: number) => own[oid] ?? types.getTypeParser(oid) },
    ...(!isPooled && { options: `-c role=${role} -c timezone=${pick(zones)}` }),
  });
  const backed = open<unknown>(cached, only ? { column: only.name } : {}, app);
  const log = [
    `${columns.map(({ sql, type, rest }) => `${sql} ${type} ${rest}`)}; ${feature}; ${grant}; ${only?.name}`,
  ];
  for (let step = 0; step < 40; step++) {
    const [id, call] = [
      pick([1, 2, 3]),
      pick(["set", "set", "whole", "update", "update", "delete", "flush", "forget"]),
    ];
    const chosen = only ? [only] : columns.filter(() => call === "whole" || pick([true, false, false]));
    const values = chosen.map(({ type }) => pick([null, ...samples[type]![1], ...samples[type]![1]]));
    const given = Object.fromEntries(chosen.map(({ name }, i) => [name, values[i]]));
    log.push(`${call} ${id} ${JSON.stringify(given, shown)}`);
    if (call === "flush") await backed.flush({ timeout: "10s" });
    else if (call === "forget") await backed.forget(id);
    else {
      const written = only ? values[0] : call === "whole" ? { id, ...given } : given;
      const calls: Record<string, () => Promise<unknown>> = {
        update: () => backed.update(id, (row) => (only ? written : { ...(row as Row), ...given })),
        delete: () => backed.delete(id),
      };
      const refusal = await errorOf(calls[call]?.() ?? backed.set(id, written));
      const [before] = (await app.query(`SELECT * FROM ${plain} WHERE id = $1`, [id])).rows;
      const write = (some: typeof chosen) => {
        // An array is JSON for a JSON column, so the plain program has to say so.
        const parameters = some.map(({ name, type }) =>
          Array.isArray(given[name]) && /^(jsonb?|document)$/.test(type)
            ? JSON.stringify(given[name])
            : given[name],
        );
        return errorOf(
          runPlain(app, plain, id, some, call === "delete" ? undefined : parameters, only !== undefined),
        );
      };
      const failure = await write(chosen);
      if (refusal !== undefined) {
        expect(refusal.code, `${refusal.message}\n${log.join("\n")}`).toMatch(/^(FIELD|KEY)_INVALID$/);
        expect(failure, `${refusal.message}\n${log.join("\n")}`).toBeDefined();
      } else if (failure !== undefined && (before !== undefined || !only)) {
        // Only the cache can write back a value that it has read, whatever its type and the role.
        const changed = chosen.filter(({ name }) => !isDeepStrictEqual(before?.[name], given[name]));
        expect(await write(changed), log.join("\n")).toBeUndefined();
      }
    }
    const [row] = (await app.query(`SELECT * FROM ${plain} WHERE id = $1`, [id])).rows;
    const read = (await backed.get(id)) as Row | undefined;
    // The columns that the database computes are missing until a new row has been saved.
    const pair = only ? [read, row?.[only.name] ?? undefined] : [read && { ...row, ...read }, row];
    const [actual, expected] = pair.map((value) => comparable(value, only?.type));
    expect(actual, log.join("\n")).toEqual(expected);
  }
  await backed.flush({ timeout: "10s" });
  const [actual, expected] = await Promise.all(
    [cached, plain].map((table) => all(`(SELECT id, x::text FROM ${table} x) y`)),
  );
  expect(actual, log.join("\n")).toEqual(expected);
}

/** Rejects if a column's row is missing. `parameters` is undefined for a delete. */
async function runPlain(
  app: Pool,
  table: string,
  id: number,
  columns: { sql: string }[],
  parameters: unknown[] | undefined,
  isColumn: boolean,
): Promise<unknown> {
  if (parameters === undefined && !isColumn)
    return await app.query(`DELETE FROM ${table} WHERE id = $1`, [id]);
  const values = [id, ...(parameters ?? [null])];
  const exists = (await app.query(`SELECT FROM ${table} WHERE id = $1`, [id])).rowCount === 1;
  if (exists && columns.length === 0) return undefined;
  if (exists)
    return await app.query(
      `UPDATE ${table} SET ${columns.map(({ sql }, i) => `${sql} = $${i + 2}`)} WHERE id = $1`,
      values,
    );
  if (isColumn) throw new Error("there is no such row");
  const list = ["id", ...columns.map(({ sql }) => sql)];
  return await app.query(
    `INSERT INTO ${table} (${list}) VALUES (${list.map((_, i) => `$${i + 1}`)})`,
    values,
  );
}

function errorOf(call: Promise<unknown>): Promise<{ code?: string; message: string } | undefined> {
  return call.then(
    () => undefined,
    (error) => error,
  );
}

function shown(_: string, value: unknown): unknown {
  if (value instanceof Money) return value.toPostgres();
  return typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))
    ? `${value}`
    : value;
}

/** Makes private content visible. A column that is the value returns its integers as numbers. */
function comparable(value: unknown, columnType: string | undefined): unknown {
  const isCounter = /^(bigint|numeric)/.test(columnType ?? "") && value !== undefined;
  return isCounter ? `${shown("", value)}` : JSON.parse(JSON.stringify([value], shown));
}
