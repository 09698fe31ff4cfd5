/**
 * A real headless Chromium for dashboard tests. Console errors and warnings are recorded so that they can
 * fail the test.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { programPath } from "../../../scripts/programs.mjs";

const artefacts = fileURLToPath(new URL("../../../.artefacts/browser/", import.meta.url));

export function launchBrowser(moreArgs: readonly string[] = []): Promise<Browser> {
  // Chromium throttles hidden pages on a busy machine.
  const args = ["--disable-renderer-backgrounding", ...moreArgs];
  // Loading Chromium from disk may be slow.
  return chromium.launch({ executablePath: programPath("chromium"), args, timeout: 60_000 });
}

/** An open page with a record of its console problems and requests. */
export class ObservedPage {
  readonly page: Page;
  /** Console errors and warnings, and uncaught exceptions. */
  readonly problems: string[] = [];
  /** The origins of all requests that the page has made. */
  readonly origins: Set<string> = new Set();

  constructor(page: Page) {
    this.page = page;
    page.on("console", (message) => {
      if (["error", "warning"].includes(message.type())) this.problems.push(message.text());
    });
    page.on("pageerror", (error) => this.problems.push(String(error.stack)));
    page.on("request", (request) => this.origins.add(new URL(request.url()).origin));
  }

  /** Saves a screenshot with the other test artefacts. */
  async screenshot(name: string, fullPage = false): Promise<void> {
    mkdirSync(artefacts, { recursive: true });
    await this.page.screenshot({ path: join(artefacts, `${name}.png`), fullPage });
  }
}

export async function openPage(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<ObservedPage> {
  const context = await browser.newContext({ viewport: { width: 1440, height: 1100 }, ...options });
  const watched = new ObservedPage(await context.newPage());
  await watched.page.goto(url);
  await watched.page.locator("#connection", { hasText: "Live" }).waitFor();
  return watched;
}

/**
 * Resolves once the expression is true in the page, which polls it every 50 ms. Call this before the action
 * that makes it true, and await it afterwards.
 */
export function whenHolds(page: Page, expression: string): Promise<void> {
  const noted = page.evaluate<void>(
    `(async () => {
      while (!(${expression})) await new Promise((resolve) => setTimeout(resolve, 50));
    })()`,
  );
  // Avoid an unhandled rejection if the page closes before this is awaited.
  noted.catch(() => {});
  return noted;
}
