/** Checks of whatever the status page shows at the moment. They are scripts, because the tests have no DOM types. */

import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';

/** The visible text, and the labels that only screen readers and empty fields show. Commands and values are left out. */
const shownTexts = `(() => {
  const texts = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const parent = walker.currentNode.parentElement;
    if (parent.checkVisibility() && !parent.closest('code, textarea, .editor pre')) texts.push(walker.currentNode.data);
  }
  for (const name of ['aria-label', 'placeholder', 'title', 'data-label'])
    for (const element of document.querySelectorAll('[' + name + ']')) texts.push(element.getAttribute(name));
  return texts;
})()`;

/** The cells that end beyond the screen or their section, or are hidden by a scrolling ancestor. */
const clippedCells = `[...document.querySelectorAll('th, td')].filter((cell) => {
  const { right } = cell.getBoundingClientRect();
  let limit = innerWidth;
  for (let parent = cell.parentElement; parent !== null; parent = parent.parentElement)
    limit = Math.min(limit, parent.getBoundingClientRect().right);
  return cell.checkVisibility() && (right > limit + 1 || cell.scrollWidth > cell.clientWidth + 1);
}).map((cell) => cell.textContent)`;

/** What a Korean sentence may quote: a command, and the command of a transcript. */
const quoted = /(npx )?dure( [a-z][\w-]*)+|npm start|hash mod|^n\d+> .* → /g;

/** Asserts that a page in Korean shows no two English words in a row, and no English conjunction. */
export async function assertTranslated(page: Page): Promise<void> {
  const texts = (await page.evaluate(shownTexts)) as readonly string[];
  assert.ok(
    texts.some((text) => /[가-힣]/.test(text)),
    'the page is in Korean',
  );
  const english = /\b[A-Z]?[a-z]{2,}[,;]? [a-z]{2,}\b|\b(and|or|of)\b/;
  assert.deepEqual(
    texts.filter((text) => english.test(text.replaceAll(quoted, ''))),
    [],
  );
}

/** Asserts that nothing must be scrolled sideways. */
export async function assertFitsScreen(page: Page): Promise<void> {
  assert.deepEqual(await page.evaluate(clippedCells), []);
  const width = Number(await page.evaluate('document.documentElement.scrollWidth'));
  assert.ok(width <= page.viewportSize()!.width, `the page is ${width} pixels wide`);
}

/** Checks an English page at the width of a small phone, in both languages, and switches it back. */
export async function assertOnKoreanPhone(page: Page): Promise<void> {
  const size = page.viewportSize()!;
  await page.setViewportSize({ width: 320, height: 640 });
  // Charts follow the width at the next frame.
  await page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))');
  await assertFitsScreen(page);
  await page.getByRole('button', { name: '한국어' }).click();
  const english = page.getByRole('button', { name: 'English' });
  await english.waitFor();
  try {
    await assertTranslated(page);
    await assertFitsScreen(page);
  } finally {
    await english.click();
    await page.setViewportSize(size);
  }
}
