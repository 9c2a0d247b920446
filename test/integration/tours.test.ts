/**
 * The guided tours of the status page, in a real browser, on the nodes of `dure dev`. Each step must show the expected
 * result.
 */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { BROWSER_MS, openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';

const refused = /→ TRYAGAIN only \d of 3 replicas/;
/** The start of each tour's name, and parts of the output of each step. The fourth tour adds a node, which remains. */
const tours: readonly (readonly [name: RegExp, results: readonly (readonly RegExp[])[]])[] = [
  [/^N, R, W/, [[/two .*→ OK/], [/→ "one"/], [/→ "two"/, refused], [refused, /three .*→ OK/]]],
  [/^Network partition/, [[/ann .*→ OK/], [/GET/, refused, /bob/, refused], [/→ "free"/], [/→ "ann"/]]],
  [/^Siblings/, [[/eggs .*→ OK/, /tea .*→ OK/], [/→ "tea" and "eggs"/], [/→ OK/, /→ "eggs\+tea"/]]],
  [/^Sloppy quorums/, [[/first .*→ OK/], [/second .*→ OK/], [/→ "first"/], [/→ "second"/]]],
  [
    /^Last write wins/,
    [
      [/ann .*→ OK/, /bob .*→ OK/, /→ 1/, /→ 1/, /ann NX .*→ OK/, /bob NX .*→ OK/],
      [/name.*→ "bob"/, /visits.*→ "1"/, /lock.*→ "bob"/],
    ],
  ],
  // A round trip takes at least 200 ms.
  [/^Latency/, [[/PA\/EL: SET/, /PC\/EC: SET ([2-9]\d\dms|\d+\.\ds), GET/], [/PC\/EC: SET/]]],
  [
    /^Deletes/,
    [
      [/DEL .*→ OK/, /→ "old"/],
      [/→ \(nil\)/, /→ \(nil\)/],
    ],
  ],
  [/^Unknown/, [[/→ UNKNOWN/], [refused, /nothing was written/], [/→ "bob\d+"/]]],
  [
    /^All policies/,
    [
      [/bob \(PA\/EL\) → OK/, refused, refused, refused, /bob \(PA\/EL SIBLINGS\) → OK/],
      [/→ "bob"/, /→ "ann"/, /→ "ann"/, /→ "ann"/, /→ "bob" and "ann"/],
    ],
  ],
  [/^Hinted handoff/, [[/→ OK/], [/→ "bread"/]]],
  [
    /^Read repair/,
    [
      [/new .*→ OK/, /→ "old"/],
      [/→ "new"/, /PA\/EL\) → "new"/],
    ],
  ],
  [/^Merkle trees/, [[/item4.*→ OK/], [/↔ .*[1-4] keys differed/], [/→ "new"/]]],
];

describe('guided tours', { skip: skipWithoutBrowser }, () => {
  let cluster: TestCluster;
  let browser: Browser;
  let page: Page;
  let errors: string[];

  before(async () => {
    cluster = await TestCluster.start();
    browser = await openBrowser();
    const url = `http://127.0.0.1:${cluster.node(0).httpPort}/#trial`;
    ({ page, errors } = await openPage(browser, url));
    // Each step waits until the nodes have detected its fault.
    page.setDefaultTimeout(3 * BROWSER_MS);
  });
  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  for (const [name, results] of tours) {
    test(`the tour "${String(name).replaceAll(/[/^]/g, '')}" shows the expected result at each step`, async () => {
      const region = page.getByRole('region', { name: 'Guided tours' });
      await region.getByRole('button', { name }).click();
      for (const [index, parts] of results.entries()) {
        await region.getByRole('button', { name: 'Run this step' }).click();
        const shown = region.locator('.tour li').nth(index).locator('pre');
        const text = new RegExp(parts.map(({ source }) => source).join(String.raw`[\s\S]*`));
        await shown.getByText(text).waitFor();
      }
      await region.getByText('Explanation:').waitFor();
    });
  }

  test('Merkle trees are drawn down to the buckets of the keys that differed', async () => {
    const trees = page.getByRole('region', { name: 'Merkle trees' });
    // Several comparisons may have found some of the keys.
    await trees
      .getByText(/hashes on 5 levels were compared, and [1-4] keys differed/)
      .first()
      .waitFor();
    assert.ok((await trees.locator('rect.differs').count()) >= 5, 'each level has a differing hash');
    assert.deepEqual(errors, []);
  });
});
