/** Remembers the analysis of recent statements. The tables are keyed by digests, and keep neither SQL text nor syntax trees. */
import { ownString } from "../../../base/own-string.ts";
import type { StatementStatus } from "../../../telemetry/metrics/query-metrics.ts";
import { type Dependencies, dependenciesOf } from "../analysis/dependencies.ts";
import type { Parse } from "../analysis/parser.ts";
import { areOnlyAliases, withNumberedNames } from "../analysis/random-aliases.ts";
import { shapeOf } from "../analysis/shape.ts";
import { Syntax } from "../analysis/syntax.ts";
import type { AttachedSource } from "./catalog.ts";
import type { Context } from "./context.ts";
import { digestOf } from "./digest.ts";
import { RecentMap } from "./recent-map.ts";
import { ShapeStats } from "./shape-stats.ts";

export interface Statement {
  readonly text: string;
  /** The digest of `text`, apart from random aliases. */
  readonly id: string;
  readonly syntax: Syntax;
  readonly stats: ShapeStats;
}

export interface Verdict extends Dependencies {
  /** Starts the keys of its results. It covers the context, the definitions and the resolved tables. */
  readonly keyPrefix: string;
}

type KnownShape = Pick<Statement, "syntax" | "stats">;

/** In characters, for a statement and for its parameters. */
export const lengthMax = 100_000;
const shownLengthMax = 1_000;
const shownMax = 50;

export class Statements {
  readonly #parse: Parse;
  /** The key in `#shapes`, by statement ID. */
  readonly #shapeKeys = new RecentMap<string>(10_000);
  readonly #shapes = new RecentMap<KnownShape>(1_000);
  readonly #verdicts = new RecentMap<Verdict | string>(5_000);
  readonly #mayRename = new RecentMap<boolean>(1_000);

  constructor(parse: Parse) {
    this.#parse = parse;
  }

  of(text: unknown): Statement {
    if (typeof text !== "string") return this.#unparsed("", "its text is unknown");
    if (text.length > lengthMax) return this.#unparsed(text, `it is longer than ${lengthMax} characters`);
    const canonical = this.#canonicalOf(text);
    const id = digestOf(canonical);
    const { syntax, stats } = this.#shapes.get(this.#shapeKeys.get(id) ?? id) ?? this.#add(canonical, id);
    return { text, id, syntax, stats };
  }

  /** Returns text if the statement can't be cached, with the reason. */
  verdictOf({ text, id }: Statement, source: AttachedSource, context: Context): Verdict | string {
    const key = id + context.id + source.definitions.version + source.reading.fingerprint;
    return this.#verdicts.get(key) ?? this.#verdicts.set(key, this.#analyze(text, source, context));
  }

  busiest(): StatementStatus[] {
    const all = this.#shapes.values().sort((a, b) => b.stats.calls - a.stats.calls);
    return all.slice(0, shownMax).map(({ stats }) => stats.status());
  }

  /** Assesses the statement again, so that what is cached never rests on its shape. */
  #analyze(text: string, { coverage, definitions }: AttachedSource, context: Context): Verdict | string {
    const tree = this.#parse(text);
    const found =
      definitions.assess(new Syntax(tree)).refusal ??
      dependenciesOf(tree!, { coverage, definitions, searchPath: context.schemas });
    if (typeof found === "string") return found;
    return { ...found, keyPrefix: digestOf(JSON.stringify([context.id, definitions.version, found.tables])) };
  }

  #canonicalOf(text: string): string {
    const numbered = withNumberedNames(text);
    if (numbered === text) return text;
    const id = digestOf(numbered);
    const mayRename =
      this.#mayRename.get(id) ??
      this.#mayRename.set(id, areOnlyAliases(numbered, this.#parse(numbered) ?? {}));
    return mayRename ? numbered : text;
  }

  #add(text: string, id: string): KnownShape {
    const shape = shapeOf(text);
    let key = shape.isComplete ? digestOf(`shape ${shape.text}`) : id;
    let known = this.#shapes.get(key);
    if (known === undefined) {
      const tree = this.#parse(text);
      const syntax = new Syntax(tree);
      if (tree === undefined) key = id;
      const shown = syntax.isQuery ? abridged(shape.text) : firstWordOf(shape.text);
      known = this.#shapes.set(key, { syntax, stats: new ShapeStats(ownString(shown)) });
    }
    this.#shapeKeys.set(id, key);
    return known;
  }

  #unparsed(text: string, reason: string): Statement {
    const id = ownString(firstWordOf(text));
    const known =
      this.#shapes.get(id) ??
      this.#shapes.set(id, { syntax: new Syntax(undefined, reason), stats: new ShapeStats(id) });
    return { text, id, ...known };
  }
}

/** Keeps the end, because the statements of an ORM differ only after their long lists of columns. */
function abridged(shape: string): string {
  const text = shape.replace(/\s+/g, " ").trim();
  const start = `${text.slice(0, shownLengthMax / 5)} … `;
  return text.length <= shownLengthMax ? text : start + text.slice(start.length - shownLengthMax);
}

/** In invalid SQL and in commands such as SET, a value can look like a name. */
function firstWordOf(text: string): string {
  const [, word, isAll] = /^\s*([a-z]{0,16})([\s;]*$)?/i.exec(text)!;
  return word !== "" && (isAll !== undefined || word === text.trim()) ? word! : `${word} …`.trim();
}
