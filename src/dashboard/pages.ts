/** The dashboard's static files, read at the first request and then served from memory. */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { extname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

/** This module is bundled into `dist/cli`, and the build copies the page and its libraries to `dist/dashboard`. */
const pageFolder = new URL("../dashboard/page/", import.meta.url);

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
export function dashboardPages(folder: URL = pageFolder): { get(path: string): Page | undefined } {
  let pages: ReadonlyMap<string, Page> | undefined;
  return {
    get(path) {
      if (path !== "/" && !path.startsWith("/dashboard/")) return undefined;
      // If reading fails, for example for lack of file descriptors, the next request tries again.
      pages ??= readPages(fileURLToPath(folder));
      return pages.get(path);
    },
  };
}

function readPages(folder: string): ReadonlyMap<string, Page> {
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
 * The Content Security Policy. It allows only same-origin assets and the inline scripts, which are
 * identified by their hashes. Connections to other origins are allowed, because the page fails over to another
 * node's HTTP API when its own node dies.
 */
function documentHeaders(document: Buffer): Record<string, string> {
  const hashes = [...document.toString("utf8").matchAll(/<script[^>]*>([^<]+)<\/script>/g)].map(
    ([, inline]) => `'sha256-${createHash("sha256").update(inline!).digest("base64")}'`,
  );
  const policy = [
    "default-src 'none'",
    `script-src 'self' ${hashes.join(" ")}`,
    "style-src 'self'",
    "img-src 'self' data:",
    "connect-src 'self' http: https:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ];
  return { "Content-Security-Policy": policy.join("; ") };
}
