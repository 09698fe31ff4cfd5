/** Which files are pages of the documentation site, and where their links lead there. */
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("..", import.meta.url));

const pagesIn = (folder: string, names: string[]): string[] =>
  names.map((name) => `docs/${folder}/${name}.md`);

/** The menu: files of the repository, by section. */
export const menu: Readonly<Record<string, readonly string[]>> = {
  Start: ["README.md", ...pagesIn("start", ["tutorial", "concepts", "is-it-for-me"])],
  Guides: pagesIn("guides", [
    "caching",
    "shared-values",
    "queries",
    "query-results",
    "sessions",
    "rate-limits",
    "locks",
    "saving",
    "owned-state",
    "cache-hooks",
    "express-and-fastify",
    "nestjs",
    "nextjs",
    "nuxt",
    "fetch",
    "testing",
    "deploying",
    "hosting",
    "servers",
    "redis-clients",
    "migrating",
  ]),
  Operations: pagesIn("operations", [
    "sizing",
    "coordination",
    "network",
    "monitoring",
    "security",
    "persistence",
    "backups",
    "recovery",
    "upgrading",
  ]),
  Troubleshooting: ["docs/troubleshooting.md"],
  Reference: [
    ...pagesIn("reference", [
      "api",
      "library",
      "lifecycle",
      "adapter-api",
      "adapters",
      "backed-caches",
      "query-cache",
      "register",
      "ring",
      "options",
      "http",
      "redis",
      "redis-commands",
      "import-export",
      "memory",
      "data-folders",
      "failures",
      "limits",
      "environments",
      "postgres",
      "nats",
      "errors",
      "logs",
      "metrics",
      "alerts",
      "traces",
    ]),
    "CHANGELOG.md",
  ],
  Explanation: pagesIn("explanation", ["how-it-works", "guarantees", "benchmarks"]),
  Contributing: [
    "CONTRIBUTING.md",
    "docs/contributing/architecture.md",
    ...pagesIn("contributing/internals", [
      "ring",
      "hooks",
      "backed-caches",
      "folder",
      "postgres",
      "query-cache",
      "requests",
      "leases",
      "thread",
      "transactions",
      "scripts",
      "pubsub",
      "replication",
      "storage",
      "persistence",
      "protocols",
    ]),
    ...pagesIn("contributing", ["succession", "testing", "dependencies"]),
    "SECURITY.md",
    "CODE_OF_CONDUCT.md",
  ],
};

export const files: readonly string[] = Object.values(menu).flat();

/** The path of a repository file on the site, whose root holds the contents of `docs`. */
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
