/**
 * Generates queries that use their columns in many ways, and transactions that edit a few rows. Every table and subquery has a unique
 * `id` and the text columns `a`, `b` and `c`, so sorting by `id` makes each result deterministic without using the other columns.
 */
import type { Random } from "../../simulation/random.ts";
import type { Workload } from "./comparison.ts";

/** `t` has a child table, and `u` gets its column `c` after `install()`. */
const tables = ["r", "r", "r", "r", "s", "s", "t", "u"];
const columns = ["a", "b", "c"];
/** A row's `id` is its slot, or its slot plus 10. */
const slots = [1, 2, 3, 4];
const values = ["NULL", "''", "' '", "'1'", "'1 '", "'2'", "'3'"];

export class RandomReports implements Workload {
  readonly #random: Random;
  #hasAddedColumn = false;

  constructor(random: Random) {
    this.#random = random;
  }

  schema() {
    const create = (name: string) => `CREATE TABLE ${name} (id bigint PRIMARY KEY, a text, b text, c text);
      INSERT INTO ${name} VALUES ${slots.map((slot) => `(${slot}, ${this.#row()})`)};`;
    return {
      sql: `${["r", "s", "t", "u"].map(create).join("")} ALTER TABLE u DROP c; CREATE TABLE stash (LIKE r);
        CREATE TABLE child () INHERITS (t); WITH moved AS (DELETE FROM t WHERE id > 1 RETURNING *) INSERT INTO child TABLE moved`,
      tables: Object.fromEntries(tables.map((name) => [name, ["id", "a", "b"]])),
    };
  }

  write(): ReturnType<Workload["write"]> {
    if (!this.#hasAddedColumn) {
      this.#hasAddedColumn = true;
      return { table: "u", sql: "ALTER TABLE u ADD c text" };
    }
    const random = this.#random;
    const table = random.pick(tables);
    if (random.chance(0.55))
      return {
        table,
        sql: `BEGIN; ${this.#edit(table)}; ${random.chance(0.2) ? this.#edit(table) : ""}; COMMIT`,
      };
    // As an ORM saves a relation.
    const rows = random.pick(["true", "true", `id % 10 = ${random.pick(slots)}`]);
    const remove = `DELETE FROM stash; INSERT INTO stash SELECT * FROM ${table} WHERE ${rows}; DELETE FROM ${table} WHERE ${rows}`;
    const list = `${random.pick(["id", "id", "(id + 10) % 20"])}, a, b, c`;
    const insert = `INSERT INTO ${table} SELECT ${random.pick(["", "DISTINCT ON (a, b, c)"])} ${list} FROM stash`;
    if (random.chance(0.2)) return { table, before: remove, sql: insert };
    const edit = random.chance(0.5) ? this.#update("stash") : "";
    const undone = `SAVEPOINT undone; ${this.#edit(table)}; ROLLBACK TO undone`;
    return {
      table,
      sql: `BEGIN; ${remove}; ${random.chance(0.2) ? undone : ""}; ${edit}; ${insert}; COMMIT`,
    };
  }

  query() {
    const random = this.#random;
    const from = () => `${this.#relation(random.pick([0, 0, 1, 1, 1, 2]))} x`;
    const [one, other] = [this.#column("x"), this.#column("x")];
    const shown = ["id", ...columns].filter(() => random.chance(0.5)).map((column) => `x.${column}`);
    const plain = () => `SELECT ${shown} FROM ${from()}${this.#where("x")}`;
    const text = this.#oneOf(
      ...Array.from({ length: 8 }, () => plain),
      () => `SELECT count(*) FROM ${from()}${this.#where("x")}`,
      () =>
        `SELECT ${random.pick(["*", "x.*", "x::text", "to_json(x)", "x.to_json", "(x).*"])} FROM ${from()}${this.#where("x")}`,
      () => `SELECT count(*) FROM (SELECT DISTINCT ${one}, ${other} FROM ${from()}) q`,
      () =>
        `SELECT count(*) FROM (SELECT ${one} FROM ${from()} ${random.pick(["UNION", "EXCEPT", "INTERSECT ALL"])} SELECT ${other} FROM ${from()}) q`,
      () => `SELECT id FROM (SELECT x.id, unnest(string_to_array(${one}, NULL)) FROM ${from()}) q`,
      () => `SELECT x.id FROM ${from()}, unnest(string_to_array(${one}, NULL)) v`,
      () =>
        `SELECT n FROM (SELECT ${one} AS k, count(*) AS n FROM ${from()} GROUP BY ${random.pick(["k", "1", "(k, 1)", "ROLLUP (k)"])}) q`,
      () =>
        `SELECT y.k, ${other} FROM ${from()} LEFT JOIN LATERAL (SELECT x.id AS k FROM ${this.#table()} z WHERE z.id = x.id + 1) y ON true`,
      () => `SELECT x.id, ${other} AS v, y.id FROM ${from()} JOIN ${this.#table()} y ON x.id < y.id`,
    );
    return { text, values: [] };
  }

  #relation(depth: number): string {
    return depth === 0 ? this.#table() : `(${this.#select(depth)})`;
  }

  #table(): string {
    const name = this.#random.pick(tables);
    return `${name === "t" && this.#random.chance(0.5) ? "ONLY " : ""}public.${name}`;
  }

  #select(depth: number): string {
    const random = this.#random;
    const inner = () => this.#relation(random.integer(0, depth - 1));
    const [one, other] = [this.#column("x"), this.#column("x")];
    const list = (...names: string[]) =>
      columns.map((column) => `${this.#expression(random.pick(names))} AS ${column}`);
    const pair = `x.id * ${1000 ** depth} + coalesce(y.id, 0) AS id, ${list("x", "y")}`;
    const end = `${this.#where("x")}${this.#limit()}`;
    const join = random.pick(["JOIN", "LEFT JOIN"]);
    const aggregate = () =>
      random.pick([
        `max(${this.#column("x")})`,
        `string_agg(${this.#column("x")}, ',' ORDER BY x.id)`,
        "count(*)::text",
      ]);
    const having = () => random.pick(["", " HAVING count(*) = 1", ` HAVING max(${this.#column("x")}) > '1'`]);
    return this.#oneOf(
      () => `SELECT x.id, ${list("x")} FROM ${inner()} x${end}`,
      () => `SELECT * FROM ${inner()} x${end}`,
      () => `SELECT ${pair} FROM ${inner()} x ${join} ${inner()} y ON ${one} = ${this.#column("y")}${end}`,
      () => `SELECT ${pair} FROM ${inner()} x ${join} ${inner()} y USING (${random.pick(columns)})${end}`,
      () =>
        `SELECT x.id, ${list("x")} FROM ${inner()} x NATURAL JOIN (SELECT DISTINCT ${random.pick(columns)} FROM ${inner()} z) y${end}`,
      () =>
        `WITH w AS (SELECT * FROM ${inner()} z) SELECT x.id, ${list("x", "y")} FROM w x JOIN w y ON y.id = x.id + 1${end}`,
      () => `SELECT x.id, ${list("x", "y")} FROM ${inner()} x LEFT JOIN LATERAL (SELECT ${list("x", "z")} FROM ${inner()} z
        WHERE ${this.#column("z")} = ${one} ORDER BY z.id LIMIT 1) y ON true${end}`,
      () =>
        `SELECT x.id, ${one} AS a, (SELECT max(${this.#column("z")}) FROM ${inner()} z WHERE z.id > x.id) AS b, x.c FROM ${inner()} x${end}`,
      () => `SELECT x.id, x.a, lag(${one}) OVER (ORDER BY x.id) AS b, max(${other}) OVER w AS c FROM ${inner()} x
        WINDOW w AS (PARTITION BY ${this.#column("x")})${this.#limit()}`,
      () => `SELECT DISTINCT ON (${one}) x.id, ${list("x")} FROM ${inner()} x ORDER BY ${one}, x.id`,
      () =>
        `SELECT min(x.id) AS id, ${one} AS a, ${aggregate()} AS b, ${aggregate()} AS c FROM ${inner()} x GROUP BY ${one}${having()}`,
      () =>
        `SELECT min(x.id) AS id, 'any' AS a, ${aggregate()} AS b, ${aggregate()} AS c FROM ${inner()} x GROUP BY a${having()}`,
      () => `SELECT coalesce(min(x.id), 0) * 2 + grouping(x.a) AS id, x.a, ${aggregate()} AS b, ${aggregate()} AS c FROM ${inner()} x
        GROUP BY ${random.pick(["ROLLUP (x.a)", "GROUPING SETS (x.a, x.b)"])} HAVING grouping(x.a) = 1 OR count(*) > 1`,
    );
  }

  #expression(name: string): string {
    const column = this.#column(name);
    return this.#random.chance(0.8)
      ? column
      : this.#random.pick([`${column} || '2'`, `coalesce(${column}, ${this.#column(name)})`]);
  }

  #where(name: string): string {
    const random = this.#random;
    const slot = random.pick(slots);
    const condition = () =>
      this.#oneOf(
        () => `${name}.id IN (${slot}, ${slot + 10})`,
        () => `${name}.id % 2 = 0`,
        () => `${this.#column(name)} IN (${random.pick(values.slice(1))}, '1', '2')`,
        () => `${this.#column(name)} IS NULL`,
        () => `EXISTS (SELECT * FROM ${this.#table()} e WHERE ${this.#column("e")} = ${this.#column(name)})`,
        () => `${this.#column(name)} IN (SELECT ${random.pick(columns)} FROM ${this.#table()})`,
      );
    return this.#oneOf(
      () => "",
      () => "",
      () => ` WHERE ${condition()}`,
      () => ` WHERE ${condition()} AND ${condition()}`,
    );
  }

  #limit(): string {
    const key = this.#random.pick([
      "1",
      "1",
      this.#column("x"),
      this.#random.pick(columns),
      this.#random.integer(2, 4),
    ]);
    return this.#random.chance(0.6) ? ` ORDER BY ${key}, 1 LIMIT ${this.#random.integer(1, 2)}` : "";
  }

  #edit(table: string): string {
    const slot = this.#random.pick(slots);
    const isFree = `NOT EXISTS (SELECT FROM ${table} WHERE id % 10 = free)`;
    const insert = (list: string) => `INSERT INTO ${table === "t" ? "child" : table} SELECT free, ${list}
      FROM unnest(ARRAY[${slots}]) free, (SELECT * FROM ${table} ORDER BY id LIMIT 1) first WHERE ${isFree}`;
    return this.#oneOf(
      ...Array.from({ length: 6 }, () => () => this.#update(table)),
      () => `UPDATE ${table} SET id = (id + 10) % 20 WHERE id % 10 = ${slot}`,
      () => `DELETE FROM ${table} WHERE id % 10 = ${slot} AND (SELECT count(*) FROM ${table}) > 2`,
      () => insert(this.#row()),
      () =>
        `DELETE FROM ${table} WHERE id = (SELECT max(id) FROM ${table}) AND (SELECT count(*) FROM ${table}) > 1; ${insert("a, b, c")}`,
    );
  }

  #update(table: string): string {
    const random = this.#random;
    const column = random.pick(columns);
    // The last of these is too large to be compared, even when it is compressed.
    const value = random.pick([
      ...values,
      `CASE ${column} WHEN '' THEN NULL ELSE concat(${column}, ' ') END`,
      `CASE WHEN ${column} IS NULL THEN '' ELSE rtrim(${column}) END`,
      `(SELECT string_agg(md5(i || '${random.next()}'), '') FROM generate_series(1, 100) i)`,
    ]);
    const rows = random.chance(0.8) ? `id % 10 = ${random.pick(slots)}` : `id % 2 = ${random.integer(0, 1)}`;
    return `UPDATE ${table} SET ${column} = ${value} WHERE ${rows}`;
  }

  #column(name: string): string {
    return `${name}.${this.#random.pick(columns)}`;
  }

  #row(): string {
    return columns.map(() => this.#random.pick(values)).join();
  }

  #oneOf(...choices: (() => string)[]): string {
    return this.#random.pick(choices)();
  }
}
