/** The value types of the options that describe users. `config/variables/kinds.ts` has the others. */
import * as v from "valibot";
import { type Kind, listOf } from "../../config/variables/kinds.ts";
import { isPattern, patternsMax } from "../../users/user.ts";
import { isUserName } from "../../users/user-lines.ts";

/** The key or channel patterns that a user may access. */
export const patterns: Kind<readonly string[]> = {
  placeholder: "PATTERNS",
  unit: "",
  bound: `up to ${patternsMax} comma-separated patterns without spaces`,
  schema: v.pipe(
    v.string(),
    v.transform(listOf),
    v.check((list) => list.length <= patternsMax && list.every(isPattern)),
  ),
};

/** A user name with an optional password. */
export const credentials: Kind<string> = {
  placeholder: "NAME[:PASSWORD]",
  unit: "",
  bound: "NAME or NAME:PASSWORD",
  schema: v.pipe(
    v.string(),
    v.check((text) => text === "" || isUserName(text.split(":")[0]!)),
  ),
  isSecret: true,
  isVerbatim: true,
};
