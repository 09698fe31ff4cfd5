/**
 * Merges a pipeline's consecutive requests of one command into one request. `SUBSCRIBE a` and `SUBSCRIBE b` have the effect and
 * the replies of `SUBSCRIBE a b`, which waits for the other nodes only once.
 */
import { patternSizeBytesMax } from "../../input/glob.ts";
import { admissionError } from "../execution/dispatch.ts";
import type { Session } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { type RequestIntake, sizeOfArgs } from "./intake.ts";

/** About a millisecond of parsing. */
const argumentsMax = 1_024;

/**
 * Returns the arguments of an admitted request, followed by those of the requests that it absorbs from the intake. No request
 * that may fail is merged, because each needs an error reply of its own.
 */
export function mergeNext(
  session: Session,
  intake: RequestIntake,
  spec: CommandSpec,
  first: readonly Buffer[],
): readonly Buffer[] {
  const { commands, counts, statistics, ring } = session.context;
  if (ring === undefined || intake.nextReturned !== undefined || !hasShortNames(first)) return first;
  const merged = [...first];
  for (let parser = intake.peek(); parser !== undefined; parser = intake.peek()) {
    if (merged.length + parser.argc > argumentsMax || commands.find(parser.arg(0)) !== spec) break;
    const args = parser.args();
    if (!hasShortNames(args) || admissionError(session, spec, args) !== undefined) break;
    for (const name of args.slice(1)) merged.push(name);
    intake.consume();
    intake.requestBytes += sizeOfArgs(args);
    statistics.commands++;
    counts.of(spec.name).calls++;
  }
  return merged;
}

/** Without names, UNSUBSCRIBE means all of them. Patterns have the lowest limit on their length. */
function hasShortNames(args: readonly Buffer[]): boolean {
  return (
    args.length > 1 && args.length < argumentsMax && args.every(({ length }) => length <= patternSizeBytesMax)
  );
}
