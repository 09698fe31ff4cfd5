/** The public names of a release, as its two lists of them state. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The {@link listedNames} of the last release. `tests/releases/fixtures.upgrade.ts` records them. */
export const releasedNamesFile = new URL("fixtures/names.txt", import.meta.url);

/** One line for each name. `folder` is this checkout, or the build of a release. */
export function listedNames(folder: string): string[] {
  const linesOf = (path: string) => readFileSync(join(folder, path), "utf8").split("\n").filter(Boolean);
  const names = linesOf("tests/releases/compatibility/surface.txt");
  let entryPoint = "";
  for (const line of linesOf("tests/package/public-api.txt")) {
    const [type, ...members] = line.split(/:? /);
    if (type === "#") entryPoint = members[0]!;
    else
      names.push(
        ...[type, ...members.map((one) => `${type}.${one}`)].map((one) => `type ${entryPoint} ${one}`),
      );
  }
  return names;
}
