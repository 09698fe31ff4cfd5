/** Sends the statements of `getOrSet` factories, and finds out what each has read, and on which server. */

import type { Definitions } from "../analysis/definitions.ts";
import { Effect } from "../analysis/effect.ts";
import { commandOf } from "../analysis/skim.ts";
import type { Seen } from "../factory-reads.ts";
import type { Refusal } from "../refusals.ts";
import { resolveSql } from "../relations.ts";
import type { ClientSession } from "./client-session.ts";
import { preparedTextOf } from "./driver.ts";
import type { Call, Submitted } from "./hooks.ts";
import type { Checked } from "./message-interceptor.ts";
import { parametersOf } from "./parameters.ts";
import type { Statement } from "./statements.ts";

export interface FactoryStatement {
  readonly call: Call;
  readonly session: ClientSession;
  readonly statement: Statement;
  readonly effect: Effect;
  /** The records of the enclosing factories, outermost first. */
  readonly factories: readonly Seen[];
}

export function sendInFactories(definitions: Definitions | undefined, sent: FactoryStatement): Submitted {
  const { call, session, statement, effect, factories } = sent;
  const { sources, targets, ctes, functions, isQuery, hidesReads } = statement.syntax;
  const refuse = (refusal: Refusal): void => {
    for (const seen of factories) seen.refusal ??= refusal;
  };
  // Even a SELECT that names neither a table nor a function can read through an operator or a cast.
  const mayRead = sources.size + functions.size > 0 || hidesReads || (isQuery && targets.size === 0);
  if (session.isIdle && !mayRead) return session.send(call, statement);
  const parameters = obstacleOf(sent) ?? parametersOf(call);
  if (typeof parameters === "string") {
    refuse({ message: parameters });
    return session.send(call, statement);
  }
  const named = [...sources].filter(
    ([, { schema, relation }]) => schema !== undefined || !ctes.has(relation),
  );
  const check = resolveSql(
    new Set(factories.at(-1)!.bareNames.concat(named.map(([sqlName]) => sqlName))),
    !named.every(([, { relation }]) => definitions?.isWatchedTable(relation)),
  );
  const record = (checked: Checked): void => {
    if ("message" in checked) refuse(checked);
    else for (const seen of factories) seen.add(JSON.parse(checked.row[0]!));
  };
  const read = { call, statement, parameters };
  // A check that fails would undo what its statement has done.
  const isHarmless = effect <= Effect.readOnly && !functions.has("pg_notify");
  if (isHarmless && session.mayCheckFactory(read)) session.sendChecked(read, check, record);
  else session.sendAfterCheck(read, check, record);
  return null;
}

function obstacleOf({ call, session, statement: { syntax, text } }: FactoryStatement): string | undefined {
  // The transaction may have an old snapshot, uncommitted writes or another search path.
  if (!session.isIdle) return "it runs inside a transaction";
  if (call.client.pipeline) return "the client is in pipeline mode";
  if (syntax.isParsed ? !syntax.isQuery : commandOf(text) === undefined) return "it is not a query";
  // `pg` rejects such a call.
  return (call.query.text || text) === (preparedTextOf(call) ?? text) ? undefined : "its name isn't unique";
}
