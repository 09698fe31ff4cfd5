/** Preload with `--import` to append every import to $IMPORTS_FILE, as `SPECIFIER by IMPORTER`. */
import { register } from "node:module";

const hooks = `
  import { appendFileSync } from "node:fs";
  export function resolve(specifier, context, next) {
    appendFileSync(process.env.IMPORTS_FILE, specifier + " by " + (context.parentURL ?? "") + "\\n");
    return next(specifier, context);
  }
`;
register(`data:text/javascript,${encodeURIComponent(hooks)}`);
