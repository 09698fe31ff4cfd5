/** The recipes: code blocks of the guides that run as printed. */
import { menu, textOf } from "../../site/pages.ts";

export interface Recipe {
  readonly heading: string;
  /** Among the blocks under the heading. */
  readonly index: number;
  readonly text: string;
}

export function blocksOf(page: string): Recipe[] {
  const blocks: Recipe[] = [];
  let heading = "";
  for (const [, title, , text] of page.matchAll(/^#+ ([^\n]+)|^ *(```+|~~~+)[^\n]*\n(.*?)^ *\2$/gms)) {
    if (title !== undefined) heading = title;
    else
      blocks.push({
        heading,
        index: blocks.filter((block) => block.heading === heading).length,
        text: text!,
      });
  }
  return blocks;
}

/** These guides have commands and fragments, rather than whole programs. */
const procedures = /(deploying|hosting|servers|migrating)\.md$/;

/** The commands with which a guide begins. They aren't a recipe. */
export const installBlock = /(?<=^# .*\n\n)```sh\n(npm install .*\n)+```\n\n/;

export const recipes: readonly Recipe[] = menu
  .Guides!.filter((file) => !procedures.test(file))
  .map(textOf)
  .map((page) => page.replace(installBlock, ""))
  .flatMap(blocksOf);

/** Call it with literals: `tests/docs/recipes/recipe-coverage.test.ts` searches for them. */
export function recipe(heading: string, index = 0): string {
  const found = recipes.find((block) => block.heading === heading && block.index === index);
  if (found === undefined) throw new Error(`The recipes have no block ${index} under "${heading}"`);
  return found.text;
}

/** Splits a block at the comments that name a file. */
export function filesOf(text: string): Record<string, string> {
  return Object.fromEntries(
    text.split(/^(?=\/\/ \S+\.m?js$)/m).map((file) => [file.slice(3, file.indexOf("\n")), file]),
  );
}
