/** Preload with `--import` to append to $LOADS_FILE the path of each file that is read, and each use of WebAssembly. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { fileURLToPath } from "node:url";

const { appendFileSync } = fs;
const log = (what) =>
  appendFileSync(process.env.LOADS_FILE, `${what instanceof URL ? fileURLToPath(what) : what}\n`);

for (const [owner, name] of [
  [fs, "readFileSync"],
  [fs.promises, "readFile"],
]) {
  const read = owner[name];
  owner[name] = (path, ...rest) => {
    log(path);
    return read(path, ...rest);
  };
}
syncBuiltinESMExports();

WebAssembly.Module = new Proxy(WebAssembly.Module, {
  construct(target, args) {
    log("WebAssembly");
    return new target(...args);
  },
});
