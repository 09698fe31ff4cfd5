/** Generates schemas, SELECTs and writes. Names and values come from small sets, so that they hide and match each other often. */
import type { Random } from "../../simulation/random.ts";

export const tableNames = ["r", "s", "t"];
const columns = ["a", "b", "c"];
const typeFamilies = [
  ["int2", "int4", "int8"],
  ["text", "varchar(3)", "char(2)"],
];

export class RandomSql {
  readonly #random: Random;
  /** All columns can be compared with each other. */
  readonly #types: string[];
  #values: unknown[] = [];

  constructor(random: Random) {
    this.#random = random;
    this.#types = random.pick(typeFamilies);
  }

  schema(): { sql: string; tables: Record<string, string[]> } {
    const random = this.#random;
    const create = (name: string) => {
      const table = `CREATE TABLE ${name} (${columns.map((column) => `${column} ${random.pick(this.#types)}`)})`;
      const partitions = ` PARTITION BY LIST (a); CREATE TABLE ${name}1 PARTITION OF ${name} FOR VALUES IN ('1');
        CREATE TABLE ${name}2 PARTITION OF ${name} DEFAULT`;
      return `${table}${random.chance(0.2) ? partitions : ""}; INSERT INTO ${name} VALUES ${[1, 2, 3].map(() => this.#row())};`;
    };
    return {
      sql: tableNames.map(create).join("\n"),
      tables: Object.fromEntries(tableNames.map((name) => [name, columns.filter(() => random.chance(0.9))])),
    };
  }

  write(): { table: string; sql: string } {
    const table = this.#random.pick(tableNames);
    const oneRow = `${table}::text = (SELECT x::text FROM ${table} x ORDER BY md5(x::text || '${this.#random.next()}') LIMIT 1)`;
    const sql = this.#oneOf(
      () => `INSERT INTO ${table} VALUES ${this.#row()}`,
      () => `UPDATE ${table} SET ${this.#random.pick(columns)} = ${this.#stored()} WHERE ${oneRow}`,
      () => `UPDATE ${table} SET (a, b, c) = ${this.#row()} WHERE ${oneRow}`,
      () => `DELETE FROM ${table} WHERE ${oneRow} AND (SELECT count(*) FROM ${table}) > 2`,
    );
    return { table, sql };
  }

  /** A few are invalid, for example because a name is ambiguous. */
  query(): { text: string; values: unknown[] } {
    this.#values = [];
    return { text: this.#select(this.#random.pick([0, 1, 1, 2]), []), values: this.#values };
  }

  /** Has the same columns as a table. `outer` are the visible names of the enclosing queries. */
  #select(depth: number, outer: string[]): string {
    const random = this.#random;
    const inner = () => `(${this.#select(depth - 1, outer)})`;
    if (depth > 0 && random.chance(0.15))
      return `${inner()} ${random.pick(["UNION", "UNION ALL", "EXCEPT", "INTERSECT"])} ${inner()}`;
    const cte = depth > 0 && random.chance(0.2) ? `WITH ${random.pick(tableNames)} AS ${inner()} ` : "";
    const unused = ["x", "y", ...tableNames];
    const { sql, names } = this.#from(random.pick([1, 1, 2, 2, 3]), depth, outer, [], unused);
    const list = columns.map((column) => `${this.#column(names)}::${this.#types[0]} AS ${column}`);
    const where = random.chance(0.75) ? ` WHERE ${this.#condition(depth, names, outer)}` : "";
    const end = random.pick(["", "", "", " GROUP BY 1, 2, 3", " ORDER BY 1, 2, 3 LIMIT 2"]);
    return `${cte}SELECT ${list} FROM ${sql}${where}${end}`;
  }

  #from(
    size: number,
    depth: number,
    outer: string[],
    lateral: string[],
    unused: string[],
  ): { sql: string; names: string[] } {
    const random = this.#random;
    if (size === 1) {
      const name = unused.splice(random.integer(0, unused.length - 1), 1)[0]!;
      return { sql: this.#item(name, depth, outer, lateral), names: [name] };
    }
    const kind = random.pick(["INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL", "CROSS"]);
    const leftSize = random.integer(1, size - 1);
    const left = this.#from(leftSize, depth, outer, lateral, unused);
    const right = this.#from(
      size - leftSize,
      depth,
      outer,
      /RIGHT|FULL/.test(kind) ? [] : left.names,
      unused,
    );
    const names = [...left.names, ...right.names];
    const join = `${kind} JOIN ${right.sql}`;
    if (kind === "CROSS") return { sql: `(${left.sql} ${join})`, names };
    if (size === 2 && random.chance(0.15))
      return random.pick([
        { sql: `(${left.sql} ${join} USING (a))`, names },
        { sql: `(${left.sql} NATURAL ${join}) ${names[0]}`, names: left.names },
      ]);
    const equality = [left, right]
      .map((side) => `${random.pick(side.names)}.${random.pick(columns)}`)
      .join(" = ");
    const more = random.chance(0.6) ? ` AND ${this.#condition(depth, names, outer)}` : "";
    return { sql: `(${left.sql} ${join} ON ${equality}${more})`, names };
  }

  #item(name: string, depth: number, outer: string[], lateral: string[]): string {
    const random = this.#random;
    if (depth > 0 && random.chance(0.3))
      return this.#oneOf(
        () => `(${this.#select(depth - 1, outer)}) ${name}`,
        () => `LATERAL (${this.#select(depth - 1, [...outer, ...lateral])}) ${name}`,
      );
    if (tableNames.includes(name) && random.chance(0.7)) return random.pick([name, `public.${name}`]);
    return `${random.pick(tableNames)} ${name}${random.chance(0.1) ? " (b, c, a)" : ""}`;
  }

  #condition(depth: number, names: string[], outer: string[]): string {
    const random = this.#random;
    const visible = [...names, ...outer];
    const column = this.#column(random.chance(0.8) ? names : visible);
    const part = () => this.#condition(depth, names, outer);
    if (random.chance(0.3)) return `(${part()} ${random.pick(["AND", "OR"])} ${part()})`;
    if (depth > 0 && random.chance(0.3)) {
      const operator = random.pick(["EXISTS", "NOT EXISTS", `${column} IN`, `${column} <> ALL`]);
      return `${operator} (SELECT a FROM (${this.#select(depth - 1, visible)}) q)`;
    }
    if (random.chance(0.3)) return `${column} = ${this.#value()}`;
    return this.#oneOf(
      () => `${this.#value()} = ${column}`,
      () => `${column} = ${this.#column(visible)}`,
      () => `${column} = ${this.#column(outer.length > 0 ? outer : names)}`,
      () => `${column} ${random.pick(["IN", "IN", "NOT IN"])} (${this.#value()}, ${this.#value()})`,
      () => `${column} = ANY ($${this.#values.push([this.#digit(), random.pick([null, 1, 2])])})`,
      () => `${column} ${random.pick(["<", "<>", "IS DISTINCT FROM"])} ${this.#value()}`,
      () => random.pick([`${column} IS NULL`, `${column}::int::bool::int = 1`, `${column}::int = 1.0`]),
      () =>
        this.#oneOf(
          () => `NOT (${part()})`,
          () => `(${part()}) IS NOT TRUE`,
        ),
    );
  }

  #column(names: string[]): string {
    const random = this.#random;
    const isBare = random.chance(names.length === 1 ? 0.5 : 0.02);
    return `${isBare ? "" : `${random.pick(names)}.`}${random.pick(columns)}`;
  }

  #value(): string {
    const digit = this.#digit();
    const isInteger = this.#types.includes("int4");
    const spelled = this.#random.pick([digit, digit, `${digit} `, `0${digit}`]);
    return this.#oneOf(
      () => (isInteger ? `${digit}` : `'${digit}'`),
      () => `'${spelled}'::${this.#random.pick(this.#types)}`,
      () => `$${this.#values.push(spelled)}`,
      () => (isInteger ? `${digit}.6::int` : `'${digit}9'::varchar(1)`),
    );
  }

  #row(): string {
    return `(${columns.map(() => this.#stored())})`;
  }

  #stored(): string {
    return this.#random.chance(0.1) ? "NULL" : `'${this.#digit()}'`;
  }

  #digit(): number {
    return this.#random.integer(0, 3);
  }

  #oneOf(...choices: (() => string)[]): string {
    return this.#random.pick(choices)();
  }
}
