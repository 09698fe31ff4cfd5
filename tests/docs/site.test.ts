/**
 * Checks the documentation's menu and links. The site builder (`npm run docs`) also detects dead links, but
 * isn't installed for tests.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { anchorOf, files, root, siteLink, targetOf, textOf } from "../../site/pages.ts";

/** The text of each page, without code blocks. */
const prose = new Map(files.map((file) => [file, textOf(file).replace(/^ *```.*?^ *```$/gms, "")]));

function anchorsIn(file: string): string[] {
  const count = new Map<string, number>();
  return [...(prose.get(file) ?? "").matchAll(/^#+ (.*)$/gm)].map(([, heading]) => {
    // A link in a heading contributes only its text.
    const anchor = anchorOf(heading!.replace(/\[([^\]]*)\]\([^)]*\)/g, "$1"));
    const before = count.get(anchor) ?? 0;
    count.set(anchor, before + 1);
    return before === 0 ? anchor : `${anchor}-${before}`;
  });
}

test("every page of the documentation is in the site's menu", () => {
  const pages = readdirSync(join(root, "docs"), { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith(".md"),
  );
  expect(files.filter((file) => file.startsWith("docs/")).sort()).toEqual(
    pages.map((name) => `docs/${name}`).sort(),
  );
});

test("every link in the documentation points to an existing file and heading", () => {
  const links = [...prose].flatMap(([file, text]) =>
    [...text.replace(/`[^`\n]*`/g, "code").matchAll(/\]\(([^)\s]+)\)/g)].map((match) => ({
      file,
      link: match[1]!,
    })),
  );
  expect(links.length).toBeGreaterThan(100);
  const dead = links.filter(({ file, link }) => {
    const target = targetOf(file, link);
    if (target === undefined) return false;
    const { path, anchor } = target;
    return !existsSync(join(root, path)) || (anchor !== "" && !anchorsIn(path).includes(anchor));
  });
  expect(dead.map(({ file, link }) => `${file}: ${link}`)).toEqual([]);
});

test("every page and heading that a message, comment or deployment file names exists", () => {
  const pattern = `("[A-Z][A-Za-z ]+" in (ringcache's )?.?)?docs/[a-z/-]+[.]md(#[a-z-]+)?`;
  const args = ["grep", "-Eoh", pattern, "--", ".", ":!*.md"];
  const mentions = execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim().split("\n");
  expect(mentions).toContain('"Queues" in docs/guides/redis-clients.md');
  const dead = mentions.filter((mention) => {
    const [, heading = "", path, anchor = anchorOf(heading)] = /^(?:"(.*)".*)?(docs[^#]+)(?:#(.*))?/.exec(
      mention,
    )!;
    return !files.includes(path!) || (anchor !== "" && !anchorsIn(path!).includes(anchor));
  });
  expect(dead).toEqual([]);
});

test("site links point to the page, or to GitHub for files that aren't pages", () => {
  expect(siteLink("docs/reference/http.md", "../../README.md#limits", {})).toBe("/#limits");
  expect(siteLink("README.md", "docs/reference/http.md", {})).toBe("/reference/http.md");
  expect(siteLink("docs/reference/http.md", "#ready", {})).toBe("#ready");
  expect(siteLink("docs/reference/http.md", "https://nats.io/", {})).toBe("https://nats.io/");
  expect(siteLink("docs/guides/deploying.md", "../../deploy/Dockerfile", {})).toBeUndefined();
  const env = { GITHUB_REPOSITORY: "somebody/cache", GITHUB_SHA: "abc" };
  expect(siteLink("docs/guides/deploying.md", "../../deploy/Dockerfile", env)).toBe(
    "https://github.com/somebody/cache/blob/abc/deploy/Dockerfile",
  );
});
