/** Preload with `--import` to append every import and `require` to $IMPORTS_FILE, as `SPECIFIER by IMPORTER`. */
import { appendFileSync } from "node:fs";
import { Module, register } from "node:module";

const hooks = `
  import { appendFileSync } from "node:fs";
  export function resolve(specifier, context, next) {
    appendFileSync(process.env.IMPORTS_FILE, specifier + " by " + (context.parentURL ?? "") + "\\n");
    return next(specifier, context);
  }
`;
register(`data:text/javascript,${encodeURIComponent(hooks)}`);

const { require } = Module.prototype;
Module.prototype.require = function (specifier) {
  appendFileSync(process.env.IMPORTS_FILE, `${specifier} by ${this.filename}\n`);
  return require.call(this, specifier);
};
