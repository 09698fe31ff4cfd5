/** An application that runs the functions it is sent. Arguments: the module with `createCache`, and its options. */
import { createInterface } from "node:readline";
import { runInThisContext } from "node:vm";

const [library, options] = process.argv.slice(2);
const { entryPoint = "createCache", ...rest } = JSON.parse(options);
const cache = await (await import(library))[entryPoint](rest);
for await (const line of createInterface({ input: process.stdin })) {
  const [id, source] = JSON.parse(line);
  await runInThisContext(`(${source})`)(cache);
  console.log(`done ${id}.`);
}
