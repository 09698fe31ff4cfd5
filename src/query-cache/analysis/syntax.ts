/** Analyzes a statement without the catalog: the effect of its syntax, and the names that it uses. */
import type * as Sql from "@pgsql/types";
import { sqlNameOf, type TableName } from "../tables.ts";
import { type Assessment, atLeast, Effect, pure } from "./effect.ts";
import { baseNameOf, partsOf, walk } from "./tree.ts";

const pureNodes = new Set(
  `SelectStmt ResTarget RangeVar RangeSubselect RangeFunction JoinExpr CommonTableExpr SubLink SortBy WindowDef GroupingSet
  GroupingFunc ColumnRef ParamRef A_Const A_Star A_Expr A_ArrayExpr A_Indirection A_Indices BoolExpr BooleanTest NullTest CaseExpr
  CaseWhen CoalesceExpr MinMaxExpr RowExpr FuncCall NamedArgExpr TypeCast CollateClause List String Integer`.split(
    /\s+/,
  ),
);

/** The effects of impure nodes. An unlisted statement may change the catalog, and an unlisted expression rows. */
const impureNodes: readonly [RegExp, Effect, string][] = [
  [/^(Insert|Update|Delete|Merge|Copy)Stmt$/, Effect.write, "it is a write"],
  [/^(SetToDefault|IndexElem|MultiAssignRef|MergeWhenClause)$/, Effect.readOnly, "it is a write"],
  [/^(VariableSet|Discard|Load)Stmt$/, Effect.session, "it changes the connection's state"],
  [
    /^((Transaction|VariableShow|Listen|Unlisten|Notify|Explain|DeclareCursor|Fetch|ClosePortal|Deallocate)Stmt|DefElem)$/,
    Effect.readOnly,
    "it is not a SELECT",
  ],
  [/^LockStmt$/, Effect.lock, "it is not a SELECT"],
  [/^ConstraintsSetStmt$/, Effect.rows, "it is not a SELECT"],
  [/Stmt$/, Effect.ddl, "it is not a SELECT"],
  [/^ColumnDef$/, Effect.readOnly, "it has a column definition list"],
  [/^LockingClause$/, Effect.lock, "it locks rows"],
  [/^RangeTableSample$/, Effect.readOnly, "it uses TABLESAMPLE"],
  [/^SQLValueFunction$/, Effect.readOnly, "it reads the current time or a property of the connection"],
];

const systemColumn = /^(ctid|xmin|xmax|cmin|cmax|tableoid)$/;

/** Names are collected without their schema, so each stands for all objects of that name. */
export class Syntax {
  assessment: Assessment = pure;
  /** Whether the text is valid and has only queries and DML, in which every value is a literal or a parameter. */
  isQuery = true;
  isSingle = false;
  readonly isParsed: boolean;
  /** It can return rows of tables that `sources` lacks, even without a function. */
  hidesReads = false;
  /** The text was only searched, and may have further statements. */
  isSkimmed = false;
  readonly relations = new Set<string>();
  /** The relations and CTEs that are read, with the schema if the statement gives one. By SQL name. */
  readonly sources = new Map<string, TableName>();
  /** The relations that are the target of a write. */
  readonly targets = new Set<string>();
  readonly ctes = new Set<string>();
  readonly functions = new Set<string>();
  /** Starts with the operators that joins, CASE, IN and BETWEEN use implicitly. */
  readonly operators = new Set(["=", "<", "<=", ">", ">="]);
  readonly types = new Set<string>();
  /** The `f` of each `row.f`, which calls a function if the row has no such column. */
  readonly rowFields = new Set<string>();
  /** Like `rowFields`, but `row` may be a scalar, so `f` could be any function. */
  readonly scalarFields = new Set<string>();

  /** `tree` is undefined for a statement that wasn't parsed. */
  constructor(tree: Sql.ParseResult | undefined, unparsedReason = "it can't be parsed") {
    this.isParsed = tree !== undefined;
    const columns: string[][] = [];
    const scalars = new Set<string | undefined>();
    const visit = (name: string, node: object): boolean => {
      if (name === "ColumnRef") columns.push(partsOf((node as Sql.ColumnRef).fields));
      else if (name === "RangeFunction") scalars.add((node as Sql.RangeFunction).alias?.aliasname);
      else this.#add(name, node);
      return name !== "ColumnRef";
    };
    if (tree === undefined || !walk(tree, visit)) {
      this.#raise(Effect.ddl, tree === undefined ? unparsedReason : "it is nested too deeply");
      this.isQuery = false;
      this.hidesReads = true;
    } else if (tree.stmts?.length === 1) this.isSingle = true;
    else this.#raise(Effect.readOnly, "it is not a single statement");
    for (const parts of columns) {
      const [field, row] = parts.reverse() as [string, string?];
      if (systemColumn.test(field)) this.#raise(Effect.readOnly, `it reads the system column ${field}`);
      if (row !== undefined)
        (scalars.has(row) || scalars.has(undefined) ? this.scalarFields : this.rowFields).add(field);
    }
  }

  #add(name: string, node: object): void {
    if (name === "relation") this.targets.add((node as Sql.RangeVar).relname ?? "");
    if (name === "RangeVar") {
      const source = {
        schema: (node as Sql.RangeVar).schemaname,
        relation: (node as Sql.RangeVar).relname ?? "",
      };
      this.sources.set(sqlNameOf(source), source);
    }
    if (/^[A-Z]/.test(name) && !pureNodes.has(name)) this.#addImpure(name, node);
    else if (name === "intoClause") this.#raise(Effect.ddl, "it creates a table");
    else if (name === "RangeVar" || name === "relation")
      this.relations.add((node as Sql.RangeVar).relname ?? "");
    else if (name === "CommonTableExpr") this.ctes.add((node as Sql.CommonTableExpr).ctename!);
    else if (name === "funcname") this.functions.add(baseNameOf(node as Sql.Node[]));
    else if (name === "typeName") this.types.add(baseNameOf((node as Sql.TypeName).names));
    else if (name === "useOp" || name === "operName") this.operators.add(baseNameOf(node as Sql.Node[]));
    else if (name === "A_Expr" && !(node as Sql.A_Expr).kind!.includes("BETWEEN"))
      this.operators.add(baseNameOf((node as Sql.A_Expr).name));
    else if (name === "indirection")
      for (const field of partsOf(node as Sql.Node[])) {
        if (systemColumn.test(field)) this.#raise(Effect.readOnly, `it reads the system column ${field}`);
        this.scalarFields.add(field);
      }
  }

  #addImpure(name: string, node: object): void {
    const [, effect = Effect.rows, refusal = `it uses unsupported syntax (${name})`] =
      impureNodes.find(([pattern]) => pattern.test(name)) ?? [];
    const commitsAnother = (node as Sql.TransactionStmt).kind === "TRANS_STMT_COMMIT_PREPARED";
    this.#raise(commitsAnother ? Effect.ddl : effect, refusal);
    if (/(?<!^Insert|^Update|^Delete|^Merge)Stmt$/.test(name)) this.isQuery = false;
    if (/^(Fetch|Execute|Copy)Stmt$/.test(name)) this.hidesReads = true;
  }

  #raise(effect: Effect, refusal: string): void {
    this.assessment = atLeast(this.assessment, effect, refusal);
  }
}
