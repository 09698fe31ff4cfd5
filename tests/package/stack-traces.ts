/** Checks stack traces against the files of an installed package. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

export interface Frame {
  readonly name: string;
  /** Relative to `dist`. */
  readonly file: string;
  /** The text of the line that the frame names. */
  readonly statement: string;
}

/** The frames of ringcache's named functions, innermost first. */
export function framesOf(stack: string, project: string): Frame[] {
  const dist = join(project, "node_modules", "ringcache", "dist");
  return [...stack.matchAll(/at (.+) \(.*ringcache\/dist\/(.+):(\d+):\d+\)/g)].map(
    ([, name, file, line]) => ({
      name: name!,
      file: file!,
      statement: readFileSync(join(dist, file!), "utf8").split("\n")[Number(line) - 1]!.trim(),
    }),
  );
}
