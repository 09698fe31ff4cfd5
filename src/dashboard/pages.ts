/**
 * The dashboard's static files, read shortly after startup and served from memory. The build copies them and
 * their libraries next to this module.
 */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { extname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import type { Runtime } from "../base/runtime.ts";

/**
 * Reading is delayed to keep startup fast, but not until the first request, when file descriptors may be
 * exhausted.
 */
const readAfterMs = 5_000;

const types: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
};

interface Page {
  readonly type: string;
  readonly body: Buffer;
  readonly etag: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Looks up files by URL path: the HTML page is at `/`, and its assets are under `/dashboard/`. */
export function dashboardPages(runtime: Runtime): { get(path: string): Page | undefined } {
  let pages: ReadonlyMap<string, Page> | undefined;
  const get = (path: string): Page | undefined => {
    pages ??= readPages();
    return pages.get(path);
  };
  runtime.after(readAfterMs, () => {
    try {
      get("/");
    } catch {
      // The next request tries again.
    }
  });
  return { get };
}

function readPages(): ReadonlyMap<string, Page> {
  const folder = fileURLToPath(new URL("page/", import.meta.url));
  const pages = new Map<string, Page>();
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })) {
    const file = join(entry.parentPath, entry.name);
    const type = types[extname(entry.name)];
    if (!entry.isFile() || type === undefined) continue;
    const body = readFileSync(file);
    const etag = `"${createHash("sha256").update(body).digest("base64url").slice(0, 22)}"`;
    const path = relative(folder, file).split(sep).join("/");
    if (path === "index.html") pages.set("/", { type, body, etag, headers: documentHeaders(body) });
    else pages.set(`/dashboard/${path}`, { type, body, etag });
  }
  return pages;
}

/**
 * The Content Security Policy. It allows only same-origin assets and the inline import map, which is
 * identified by its hash. Connections to other origins are allowed, because the page fails over to another
 * node's HTTP API when its own node dies.
 */
function documentHeaders(document: Buffer): Record<string, string> {
  const inline = /<script type="importmap">([\s\S]*?)<\/script>/.exec(document.toString("utf8"))?.[1] ?? "";
  const hash = createHash("sha256").update(inline).digest("base64");
  const policy = [
    "default-src 'none'",
    `script-src 'self' 'sha256-${hash}'`,
    "style-src 'self'",
    "img-src 'self' data:",
    "connect-src 'self' http: https:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ];
  return { "Content-Security-Policy": policy.join("; ") };
}
