/** Serves the dashboard's static files from memory. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { noSniff } from "../connection/reply.ts";

export interface Page {
  readonly type: string;
  readonly body: Buffer;
  /** Quoted; changes with the body. */
  readonly etag: string;
  /** Extra response headers for this file. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** Files by URL path. */
export type Pages = Pick<ReadonlyMap<string, Page>, "get">;

export const noPages: Pages = new Map();

/** Responds to a GET or HEAD request. */
export function sendPage(page: Page, req: IncomingMessage, res: ServerResponse): void {
  const headers = { ETag: page.etag, "Cache-Control": "no-cache", ...noSniff, ...page.headers };
  if (req.headers["if-none-match"] === page.etag) {
    res.writeHead(304, headers);
    res.end();
    return;
  }
  res.writeHead(200, {
    ...headers,
    "Content-Type": page.type,
    "Content-Length": page.body.length,
    "Referrer-Policy": "no-referrer",
  });
  res.end(page.body);
}
