/** Which files are pages of the documentation site, and where their links lead there. */
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("..", import.meta.url));

const docs = (...names: string[]): string[] => names.map((name) => `docs/${name}.md`);

/** The menu: files of the repository, by group. */
export const menu: Readonly<Record<string, readonly string[]>> = {
  Usage: [
    "README.md",
    ...docs(
      "tutorial",
      "concepts",
      "library",
      "query-cache",
      "query-results",
      "recipes",
      "redis",
      "migrating",
      "http",
      "ring",
    ),
  ],
  Operations: docs(
    "deployment",
    "coordination",
    "nats",
    "postgres",
    "security",
    "memory",
    "scaling",
    "persistence",
    "backups",
    "upgrades",
    "monitoring",
    "traces",
    "failures",
    "recovery",
  ),
  Reference: docs("api", "redis-commands", "options", "errors", "logs", "metrics", "benchmarks"),
  Internals: docs(
    "architecture",
    "internals/ring",
    "internals/folder",
    "internals/postgres",
    "internals/query-cache",
    "internals/requests",
    "internals/thread",
    "internals/transactions",
    "internals/scripts",
    "internals/pubsub",
    "internals/replication",
    "internals/storage",
    "internals/persistence",
    "internals/protocols",
  ),
  Project: [
    "CONTRIBUTING.md",
    ...docs("testing", "dependencies"),
    "CHANGELOG.md",
    "SECURITY.md",
    "CODE_OF_CONDUCT.md",
  ],
};

export const files: readonly string[] = Object.values(menu).flat();

/** Where the site has a file of the repository. Those in `docs` lie at the top there, beside `SECURITY.md`, which therefore has another name. */
export function pageOf(file: string): string {
  if (file === "README.md") return "index.md";
  if (file === "SECURITY.md") return "reporting.md";
  return file
    .replace(/^docs\//, "")
    .toLowerCase()
    .replaceAll("_", "-");
}

export function textOf(file: string): string {
  return readFileSync(join(root, file), "utf8");
}

/** The anchor that GitHub gives a heading; the site does the same. Of several equal ones in a page the second ends in `-1`. */
export function anchorOf(heading: string): string {
  return heading
    .trim()
    .toLowerCase()
    .replace(/[^\p{L}\p{M}\p{N}\p{Pc} -]/gu, "")
    .replaceAll(" ", "-");
}

/** The file of the repository that a link in `file` leads to; undefined: it leads elsewhere. */
export function targetOf(file: string, link: string): { path: string; anchor: string } | undefined {
  if (/^[a-z]+:/i.test(link)) return undefined;
  const [path = "", anchor = ""] = link.split("#");
  return { path: path === "" ? file : posix.join(posix.dirname(file), path), anchor };
}

/**
 * A link in `file` as the site has it. Undefined: it leads to a file that is no page, and nobody has said where the repository is to be seen. GitHub's workflows
 * do, by `GITHUB_REPOSITORY`.
 */
export function siteLink(file: string, link: string, env: NodeJS.ProcessEnv): string | undefined {
  const target = targetOf(file, link);
  if (target === undefined || link.startsWith("#")) return link;
  const hash = target.anchor === "" ? "" : `#${target.anchor}`;
  if (files.includes(target.path)) return `/${pageOf(target.path).replace("index.md", "")}${hash}`;
  const { GITHUB_REPOSITORY: repository, GITHUB_SHA: revision = "HEAD" } = env;
  return repository && `https://github.com/${repository}/blob/${revision}/${target.path}${hash}`;
}
