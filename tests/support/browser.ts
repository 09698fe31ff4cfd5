/** A real Chromium for tests of the dashboard, headless; what a page complains about fails the test. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { programPath } from "../../scripts/programs.mjs";

const artefacts = fileURLToPath(new URL("../../.artefacts/browser/", import.meta.url));

export function launchBrowser(): Promise<Browser> {
  // Chromium throttles hidden pages on a busy machine.
  const args = ["--disable-renderer-backgrounding"];
  // It is read from the disk first, which may be slow.
  return chromium.launch({ executablePath: programPath("chromium"), args, timeout: 60_000 });
}

/** An open page, with what it said, asked for and failed at. */
export class Watched {
  readonly page: Page;
  /** Errors and warnings of its console, and exceptions that nobody caught. */
  readonly complaints: string[] = [];
  /** Origins of all that it has asked for. */
  readonly origins: Set<string> = new Set();

  constructor(page: Page) {
    this.page = page;
    page.on("console", (message) => {
      if (["error", "warning"].includes(message.type())) this.complaints.push(message.text());
    });
    page.on("pageerror", (error) => this.complaints.push(String(error.stack)));
    page.on("request", (request) => this.origins.add(new URL(request.url()).origin));
  }

  /** Kept beside the results of the tests. */
  async screenshot(name: string, fullPage = false): Promise<void> {
    mkdirSync(artefacts, { recursive: true });
    await this.page.screenshot({ path: join(artefacts, `${name}.png`), fullPage });
  }
}

export async function openPage(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Watched> {
  const context = await browser.newContext({ viewport: { width: 1440, height: 1100 }, ...options });
  const watched = new Watched(await context.newPage());
  await watched.page.goto(url);
  await watched.page.locator("#connection", { hasText: "Live" }).waitFor();
  return watched;
}

/**
 * Resolves once an expression has held in the page, which looks twenty times a second. Call it before what brings that about, and await it
 * afterwards.
 */
export function whenHolds(page: Page, expression: string): Promise<void> {
  const noted = page.evaluate<void>(
    `(async () => {
      while (!(${expression})) await new Promise((resolve) => setTimeout(resolve, 50));
    })()`,
  );
  // Until it is awaited, a page that is closed meanwhile is no unhandled rejection.
  noted.catch(() => {});
  return noted;
}
