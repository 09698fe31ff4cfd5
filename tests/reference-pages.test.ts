/** Keeps the generated pages equal to their sources. Regenerate them with `npx vitest run tests/reference-pages.test.ts -u`. */
import { expect, test } from "vitest";
import { commandDefinitions } from "../src/redis/commands/index.ts";

const generatedFrom = (source: string): string =>
  `This page is generated from \`${source}\` by \`npx vitest run tests/reference-pages.test.ts -u\`.`;

/** The heading of each command group, in the page's order. */
const commandGroups: Readonly<Record<string, string>> = {
  generic: "Keys",
  string: "Strings",
  hash: "Hashes",
  list: "Lists",
  set: "Sets",
  "sorted-set": "Sorted sets",
  bitmap: "Bitmaps",
  hyperloglog: "HyperLogLogs",
  transactions: "Transactions",
  scripting: "Scripts",
  pubsub: "Pub/sub",
  connection: "Connections",
  server: "Server",
  cluster: "Cluster",
};

test("docs/redis-commands.md lists every command of the Redis server", async () => {
  // A container such as CLIENT has no handler; its subcommands are listed instead.
  const commands = Object.entries(commandDefinitions)
    .filter(([, { handle }]) => handle !== undefined)
    .map(([name, { group, summary }]) => ({ name: name.replace("|", " ").toUpperCase(), group, summary }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  expect(new Set(commands.map(({ group }) => group))).toEqual(new Set(Object.keys(commandGroups)));
  const sections = Object.entries(commandGroups).flatMap(([group, heading]) => [
    `## ${heading}`,
    "",
    "| Command | Description |",
    "|---|---|",
    ...commands
      .filter((command) => command.group === group)
      .map(({ name, summary }) => `| \`${name}\` | ${summary} |`),
    "",
  ]);
  const page = [
    "# Redis commands",
    "",
    "The Redis port accepts these commands, with the same syntax as Redis. See also the",
    "[differences from Redis](redis.md#how-it-differs-from-redis), the [size limits](redis.md#limits) and the",
    "[unsupported commands](redis.md#unsupported-commands).",
    "",
    generatedFrom("src/redis/commands/"),
    "",
    ...sections,
  ].join("\n");
  await expect(page).toMatchFileSnapshot("../docs/redis-commands.md");
});
