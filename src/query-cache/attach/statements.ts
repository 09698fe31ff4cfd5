/** Caches the analysis of recent statements. It keeps no syntax tree, and the text of only a few that repeat. */
import { ownString } from "../../base/own-string.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { StatementStatus } from "../../telemetry/metrics/query-metrics.ts";
import { withoutComments } from "../analysis/comments.ts";
import { type Dependencies, dependenciesOf } from "../analysis/dependencies.ts";
import type { Parse } from "../analysis/parser.ts";
import { areOnlyAliases, withNumberedNames } from "../analysis/random-aliases.ts";
import { shapeOf } from "../analysis/shape.ts";
import { commandOf, skim } from "../analysis/skim.ts";
import { Syntax } from "../analysis/syntax.ts";
import type { Refusal } from "../refusals.ts";
import { ShapeStats } from "../statistics/shape-stats.ts";
import type { AttachedState } from "./attached-follower.ts";
import type { Context } from "./context.ts";
import { digestOf } from "./digest.ts";
import type { Columns } from "./recorded-result.ts";

export interface Statement {
  readonly text: string;
  /** The digest of `text` without comments, and with its random aliases normalized. */
  readonly id: string;
  readonly shapeId: string;
  readonly syntax: Syntax;
  readonly stats: ShapeStats;
  /** The columns of the shape's latest stored result. */
  readonly latest: { columns: Columns };
}

type KnownShape = Pick<Statement, "shapeId" | "syntax" | "stats" | "latest">;

/** The maximum length in characters of a cached statement, and separately of its parameters. */
export const lengthMax = 100_000;
/** Parsing blocks the event loop for up to 0.6 ms per kB. A longer write is never parsed, and another statement once its shape repeats. */
const parsedLengthMax = { write: 2_000, other: 16_000 };
const shownLengthMax = 1_000;
const shownShapesMax = 50;

export class Statements {
  readonly #parse: Parse;
  /** Saves the digest and the search for comments. */
  readonly #repeated = new RecentMap<Statement>(250);
  /** The latest of those with each length, modulo the size. Comparing a long text is faster than hashing it. */
  readonly #byLength = new Array<Statement | undefined>(512);
  /** The key in `#shapes`, by statement ID. */
  readonly #shapeKeys = new RecentMap<string>(10_000);
  readonly #shapes = new RecentMap<KnownShape>(1_000);
  readonly #plans = new RecentMap<Dependencies | Refusal>(5_000);
  /** The keys of the long shapes that have occurred. */
  readonly #skimmed = new RecentMap<true>(1_000);
  readonly #mayRename = new RecentMap<boolean>(1_000);

  constructor(parse: Parse) {
    this.#parse = parse;
  }

  of(text: unknown): Statement {
    if (typeof text !== "string") return this.#unparsed("", new Syntax(undefined, "its text is unknown"));
    const isShort = text.length <= parsedLengthMax.other;
    const repeated = isShort ? this.#repeatedOf(text) : undefined;
    if (repeated !== undefined && this.#shapes.get(repeated.shapeId)?.stats === repeated.stats)
      return repeated;
    if (text.length > lengthMax)
      return this.#unparsed(text, new Syntax(undefined, `it is longer than ${lengthMax} characters`));
    if (text.length > parsedLengthMax.write && commandOf(text) === "write")
      return this.#unparsed(text, skim(text, "it is a write"));
    const canonical = this.#canonicalOf(withoutComments(text));
    const id = digestOf(canonical);
    const seen = this.#shapes.get(this.#shapeKeys.get(id) ?? id);
    const known = seen ?? this.#add(canonical, id, !isShort);
    if (known === undefined) return this.#unparsed(text, skim(text, "it is long and hasn't been repeated"));
    if (seen === undefined || !isShort || canonical !== text) return { text, id, ...known };
    const own = ownString(text);
    this.#byLength[text.length % this.#byLength.length] = undefined;
    return this.#repeated.set(own, { text: own, id, ...known });
  }

  /** The statement's dependencies, or why it can't be cached. Undefined if it hasn't been analyzed. */
  planOf(
    { text, id }: Statement,
    state: AttachedState,
    context: Context,
    mayAnalyze: boolean,
  ): Dependencies | Refusal | undefined {
    const key = id + context.id + state.reading.fingerprint;
    return (
      this.#plans.get(key) ??
      (mayAnalyze ? this.#plans.set(key, this.#analyze(text, state, context)) : undefined)
    );
  }

  busiest(): StatementStatus[] {
    const all = this.#shapes.values().sort((a, b) => b.stats.calls - a.stats.calls);
    return all.slice(0, shownShapesMax).map(({ stats }) => stats.status());
  }

  #repeatedOf(text: string): Statement | undefined {
    const slot = text.length % this.#byLength.length;
    if (this.#byLength[slot]?.text !== text) this.#byLength[slot] = this.#repeated.get(text);
    return this.#byLength[slot];
  }

  /** Parses and assesses the exact text, so that the decision to cache never relies on the shape alone. */
  #analyze(text: string, { coverage, definitions }: AttachedState, context: Context): Dependencies | Refusal {
    const tree = this.#parse(text);
    return (
      definitions.assess(new Syntax(tree)).refusal ??
      dependenciesOf(tree!, { coverage, definitions, searchPath: context.schemas })
    );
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

  /** With `maySkim`, returns undefined for the first statement of a shape. */
  #add(text: string, id: string, maySkim: boolean): KnownShape | undefined {
    const shape = shapeOf(text);
    let key = shape.isComplete ? digestOf(`shape ${shape.text}`) : id;
    let known = this.#shapes.get(key);
    if (known === undefined) {
      if (maySkim && !this.#skimmed.get(key)) return void this.#skimmed.set(key, true);
      const tree = this.#parse(text);
      const syntax = new Syntax(tree);
      if (tree === undefined) key = id;
      const shown = syntax.isQuery ? abridge(shape.text) : firstWordOf(shape.text);
      known = this.#shapes.set(key, newShape(key, syntax, ownString(shown)));
    }
    this.#shapeKeys.set(id, key);
    return known;
  }

  /** The statistics are shared by all such statements with the same first word, but `syntax` isn't kept. */
  #unparsed(text: string, syntax: Syntax): Statement {
    const id = ownString(firstWordOf(text));
    const known = this.#shapes.get(id) ?? this.#shapes.set(id, newShape(id, new Syntax(undefined), id));
    return { ...known, text, id, syntax };
  }
}

function newShape(shapeId: string, syntax: Syntax, shown: string): KnownShape {
  return { shapeId, syntax, stats: new ShapeStats(shown), latest: { columns: [] } };
}

/** Shortens a shape in the middle, because the statements of an ORM differ only after their long lists of columns. */
function abridge(shape: string): string {
  const text = shape.replace(/\s+/g, " ").trim();
  const start = `${text.slice(0, shownLengthMax / 5)} … `;
  return text.length <= shownLengthMax ? text : start + text.slice(start.length - shownLengthMax);
}

/** Redacts all but the first word, because in invalid SQL and in commands such as SET, a value can look like a name. */
function firstWordOf(text: string): string {
  const [, word, isAll] = /^\s*([a-z]{0,16})([\s;]*$)?/i.exec(text)!;
  return word !== "" && (isAll !== undefined || word === text.trim()) ? word! : `${word} …`.trim();
}
