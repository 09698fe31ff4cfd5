/** What the built package lets an application call. */
import { globSync } from "node:fs";
import { root, textOf } from "../../site/pages.ts";

/** The exported functions, and the methods of exported classes and interfaces, except those that users implement. */
export function libraryMethods(): string[] {
  const declarations = globSync("dist/**/*.d.cts", { cwd: root }).map(textOf).join("\n");
  return textOf("tests/package/public-api.txt")
    .split("\n")
    .filter((line) => /^\w/.test(line) && !/^(\w+(Options|Context)|Serializer|TablePool):/.test(line))
    .flatMap((line) => {
      const [name = "", ...members] = line.split(/:? /);
      if (name === "default" || new RegExp(`declare function ${name}[(<]`).test(declarations)) return [name];
      const bodies = declarations.match(new RegExp(`(class|interface) ${name}\\b.*?^}`, "gms"))?.join() ?? "";
      const methods = members.filter((member) => new RegExp(`^\\t${member}\\??[(<]`, "m").test(bodies));
      return methods.map((method) => `${name}.${method}`);
    });
}
