/** Headless Chromium, for tests of the status page. */

import { execFileSync } from 'node:child_process';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { chromium as findChromium } from './tools.ts';

const program = findChromium();

/** The `skip` option of a test that needs the browser. */
export const skipWithoutBrowser: string | false =
  program === undefined ? 'SKIPPED: chromium is not installed (node scripts/ensure-tools.ts)' : false;

/** The timeout of browser operations, long enough for a busy machine. */
export const BROWSER_MS = 120_000;

export async function openBrowser(): Promise<Browser> {
  const executablePath = execFileSync('which', [program!], { encoding: 'utf8' }).trim();
  // The sandbox needs privileges that containers do not grant. The browser opens only this project's pages.
  return chromium.launch({ executablePath, args: ['--no-sandbox'], timeout: BROWSER_MS });
}

/** A page, with its script errors and Content-Security-Policy violations. */
export interface OpenPage {
  readonly page: Page;
  readonly errors: string[];
}

export async function openPage(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<OpenPage> {
  const context = await browser.newContext({ locale: 'en-US', ...options });
  context.setDefaultTimeout(BROWSER_MS);
  const page = await context.newPage();
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) errors.push(message.text());
  });
  await page.goto(url);
  return { page, errors };
}
