/** The documentation site: its pages are Markdown files of the repository, as they are. */
import { relative } from "node:path";
import { renderMermaidSVG } from "beautiful-mermaid";
import { defineConfig } from "vitepress";
import { anchorOf, files, menu, pageOf, root, siteLink, textOf } from "../pages.ts";

const icon = textOf("src/dashboard/page/icon.svg");
const { name, description } = JSON.parse(textOf("package.json"));

/** Done before VitePress looks at the links, so that it finds those that lead nowhere. */
function leadLinksToPages(markdown) {
  markdown.core.ruler.push("site-links", ({ tokens, env }) => {
    const file = relative(root, env.realPath ?? env.path).replaceAll("\\", "/");
    for (const { children } of tokens) {
      let unlinked = false;
      for (const token of children ?? []) {
        if (token.type === "link_open") {
          const link = siteLink(file, token.attrGet("href"), process.env);
          unlinked = link === undefined;
          if (!unlinked) token.attrSet("href", link);
        }
        if (unlinked && /^link_/.test(token.type)) Object.assign(token, { type: "text", content: "" });
      }
    }
  });
}

const styleOfDiagrams = /<style>.*?<\/style>/s;

function drawDiagram(text) {
  return renderMermaidSVG(text, {
    bg: "var(--vp-c-bg)",
    fg: "var(--vp-c-text-1)",
    muted: "var(--vp-c-text-2)",
  });
}

/** Diagrams become pictures, as on GitHub. */
function drawDiagrams(markdown) {
  const fence = markdown.renderer.rules.fence;
  markdown.renderer.rules.fence = (tokens, i, ...rest) =>
    tokens[i].info === "mermaid"
      ? `<div v-pre class="diagram">${drawDiagram(tokens[i].content).replace(styleOfDiagrams, "")}</div>`
      : fence(tokens, i, ...rest);
}

/** What all diagrams have as their own, which a page's text can't hold, without the font that it loads from elsewhere. And more room, as some tables are wide. */
const style = `
  .diagram { ${styleOfDiagrams
    .exec(drawDiagram("flowchart TD\n  a --> b"))[0]
    .replace(/<.?style>/g, "")
    .replace(/@import.*/, "")} }
  .diagram svg { max-width: 100%; height: auto; }
  .vp-doc[class*="_reference_"] td { min-width: 8em; }
  .vp-doc._reference_options td:nth-child(2) { min-width: 16em; }
  @media (max-width: 640px) { .vp-doc table :is(th, td) { padding: 6px; font-size: 13px; } }
  .VPDoc.has-aside .content-container { max-width: 960px !important; }
  .VPDoc .container { max-width: 1400px !important; }
`;

function itemOf(file) {
  const text = file === "README.md" ? "Overview" : /^# (.*)$/m.exec(textOf(file))[1];
  return { text, link: `/${pageOf(file)}` };
}

function sectionOf([text, group]) {
  if (group.length === 1) return { text, link: itemOf(group[0]).link, items: [] };
  return { text, items: group.map(itemOf), collapsed: text !== "Start" && text !== "Guides" };
}

export default defineConfig({
  title: name,
  description,
  srcDir: "..",
  // Whatever else ends in .md.
  srcExclude: ["!(docs)/**/*"],
  rewrites: Object.fromEntries(files.map((file) => [file, pageOf(file)])),
  outDir: "../.artefacts/site",
  cacheDir: "../.artefacts/site-cache",
  ignoreDeadLinks: "localhostLinks",
  head: [
    ["style", {}, style],
    ["link", { rel: "icon", href: `data:image/svg+xml,${encodeURIComponent(icon)}` }],
  ],
  markdown: {
    anchor: { slugify: anchorOf },
    config: (markdown) => {
      leadLinksToPages(markdown);
      drawDiagrams(markdown);
    },
  },
  themeConfig: {
    search: { provider: "local" },
    nav: ["Guides", "Troubleshooting", "Reference"].map((text) => ({
      text,
      link: itemOf(menu[text][0]).link,
    })),
    outline: [2, 3],
    sidebar: Object.entries(menu).map(sectionOf),
  },
});
