/**
 * The guided tours of the status page, in a real browser, on the nodes of `dure dev`. Each step must show the expected
 * result, and each tour must leave the cluster as it found it.
 */

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { Browser, Locator, Page } from 'playwright-core';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import type { ClusterOverview } from '../../src/http/page/cluster-overview.ts';
import { BROWSER_MS, openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { assertOnKoreanPhone } from '../support/page-checks.ts';
import { until } from '../support/wait.ts';

const refused = /→ TRYAGAIN only \d of 3 replicas/;
/** Each tour's id, and parts of the output of each step. The cells of a table's row are separated by one space. */
const tours: readonly (readonly [id: string, results: readonly (readonly RegExp[])[]])[] = [
  ['quorum', [[/two .*→ OK/], [/→ "one"/], [/→ "two"/, refused], [refused, /three .*→ OK/]]],
  ['cap', [[/ann .*→ OK/], [/GET/, refused, /bob/, refused], [/→ "free"/], [/→ "ann"/]]],
  [
    'vector-clocks',
    [
      [/→ OK/, /"milk" \[n1, 1\]$/],
      [/→ "milk"/, /counter\]\n"bread" \[n1, 2\]$/],
      [/counter\]\n"bread\+eggs" \[n1, 2\] \[(n[23]), 1\]\n"bread\+tea" \[n1, 2\] \[(?!\1)n[23], 1\]$/],
      [/→ "bread\+tea", "bread\+eggs"/, /counter\]\n"bread\+eggs\+tea" \[n1, 3\] \[n2, 1\] \[n3, 1\]$/],
    ],
  ],
  [
    'write-and-read-path',
    [
      [/→ OK/, /Before log-\d+/, /After log-\d+/],
      [/memtable of log-\d+ found 0\n/, /→ "dynamo"/],
      [/Before (log-\d+),.*\nAfter (?!\1,)log-/],
      [/memtable of log-\d+ not there 0\nSSTable keys-\d+ found [01]\n/, /→ "dynamo"/],
      [/SSTable keys-\d+ skipped: the Bloom filter rules it out 0/, /→ \(nil\)/, /spared [1-9]\d\d+ of/],
    ],
  ],
  [
    'consistent-hashing',
    [
      [/key0 13252 \d+ n\d n2\n/, /n3 1 3\d % 100 %$/],
      [
        /n\d has joined/,
        /key1 9189 \d+ .* n1 → n2\n/,
        /Consistent hashing [23]\d % 2\d %\nhash mod 3 → 4 75 % 25 %\n/,
        /for 5 nodes copies 2\d % of the replicas; modulo would copy 40 %\.$/,
      ],
      // In proportion to the weights: 2/7 and 1/7 of the first replicas, and 6/7 and 3/7 of the keys.
      [
        /(n[1-3] 1 2[4-6] % → (2[7-9]|30) % 7\d % → (8[1-9]|90) %\n){3}n4 1 → 0\.5 2[4-6] % → 1[345] % 7\d % → 4[1-5] %/,
      ],
      [/n1 1 .* → 100 %/, /n4 0\.5 → 0 .* → 0 %/],
    ],
  ],
  [
    'election',
    [
      [/→ OK/, /n[23] leader 1\b/],
      [/→ OK/, /no answer/, /(n\d) has replaced (?!\1)n[23]\./],
      [/SET page.* 20 .*→ OK/, /no answer .*(has not answered|entries missing)/],
      [/(n[23]) up to date\n\1> GET page.*→ "20"[\s\S]*\1 follower [2-9]\b/],
    ],
  ],
  [
    'gossip',
    [
      [/n3 (\w+ #\d, \S+ ){2}alive #\d$/],
      [/n1 .*down #/, /no answer/, /(n\d) suspect\n[\s\S]*\1 down/],
      [/n3 (\w+ #\d, \S+ ){2}alive #\d\n/, /n1 down/, /n1 alive/],
    ],
  ],
  ['sloppy-quorum', [[/first .*→ OK/], [/second .*→ OK/], [/→ "first"/], [/→ "second"/]]],
  [
    'last-write-wins',
    [
      [/ann .*→ OK/, /bob .*→ OK/, /→ 1/, /→ 1/, /ann NX .*→ OK/, /bob NX .*→ OK/],
      [/name.*→ "bob"/, /visits.*→ "1"/, /lock.*→ "bob"/],
    ],
  ],
  // A round trip takes at least 200 ms.
  ['pacelc', [[/PA\/EL: SET/, /PC\/EC: SET ([2-9]\d\dms|\d+\.\ds), GET/], [/PC\/EC: SET/]]],
  [
    'tombstones',
    [
      [/DEL .*→ OK/, /→ "old"/],
      [/→ \(nil\)/, /→ \(nil\)/],
    ],
  ],
  ['unknown', [[/→ UNKNOWN/], [refused, /nothing was written/], [/→ "bob\d+"/]]],
  [
    'policies',
    [
      [/bob \(PA\/EL\) → OK/, refused, refused, refused, /bob \(PA\/EL SIBLINGS\) → OK/],
      [/→ "bob"/, /→ "ann"/, /→ "ann"/, /→ "ann"/, /→ "bob", "ann"/],
    ],
  ],
  ['hinted-handoff', [[/→ OK/], [/→ "bread"/]]],
  [
    'read-repair',
    [
      [/new .*→ OK/, /→ "old"/],
      [/→ "new"/, /PA\/EL\) → "new"/],
    ],
  ],
  ['merkle-trees', [[/item4.*→ OK/], [/↔ .*[1-4] keys differed/], [/→ "new"/]]],
];

describe('guided tours', { skip: skipWithoutBrowser }, () => {
  let cluster: TestCluster;
  let browser: Browser;
  let url: string;
  let page: Page;
  let errors: string[];

  before(async () => {
    cluster = await TestCluster.start();
    browser = await openBrowser();
    url = `http://127.0.0.1:${cluster.node(0).httpPort}/`;
    ({ page, errors } = await openPage(browser, `${url}#trial`));
    // Each step waits until the nodes have detected its fault.
    page.setDefaultTimeout(3 * BROWSER_MS);
  });
  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  const region = (): Locator => page.getByRole('region', { name: 'Guided tours' });
  const api = async <Body>(path: string): Promise<Body> => (await (await fetch(url + path)).json()) as Body;

  /** Runs the next step, and returns its output. */
  async function runStep(index: number): Promise<string> {
    await region().getByRole('button', { name: 'Run this step' }).click();
    const steps = region().locator('.tour > li');
    await steps
      .nth(index + 1)
      .or(region().getByText('Explanation:'))
      .waitFor();
    const [text = ''] = await steps.nth(index).locator('.output').allInnerTexts();
    return text
      .replaceAll(/[\t ]+/g, ' ')
      .replaceAll(/ ?\n\s*/g, '\n')
      .trim();
  }

  async function runSteps(count: number): Promise<string[]> {
    const outputs: string[] = [];
    while (outputs.length < count) outputs.push(await runStep(outputs.length));
    return outputs;
  }

  async function open(id: string): Promise<void> {
    await page.goto(`${url}#trial/${id}`);
    await region().locator(`button[value="${id}"][aria-pressed="true"]`).waitFor();
  }

  async function isRestored(): Promise<boolean> {
    if (!isDeepStrictEqual(await devState(), { faults: {} })) return false;
    const { members } = await api<TopologyResponse>('v1/topology');
    const { keys } = await api<{ keys: readonly unknown[] }>('v1/keys');
    return members.length === 3 && members.every(({ live }) => live) && keys.length === 0;
  }

  const devState = async (): Promise<ClusterOverview['dev']> => (await api<ClusterOverview>('app/look')).dev;
  const untilRestored = (): Promise<void> =>
    until(isRestored, 'three live members, no faults and no keys', BROWSER_MS);
  const cardOf = (id: string): Locator => page.locator(`[data-node="${id}"]`);

  test('every tour is tested', async () => {
    await region().waitFor();
    const buttons = await region().locator('button[value]').all();
    const ids = await Promise.all(buttons.map((button) => button.getAttribute('value')));
    assert.deepEqual(ids.sort(), tours.map(([id]) => id).sort());
  });

  for (const [id, results] of tours) {
    test(`the link to the tour "${id}" opens it, and each step shows the expected result`, async () => {
      await open(id);
      let outputs = await runSteps(results.length);
      // A suspicion lasts 2.5 s, so the browser of a very busy machine may not see it.
      for (let left = 3; id === 'gossip' && !outputs[1]!.includes('suspect') && left > 0; left--) {
        await region().getByRole('button', { pressed: true }).click();
        outputs = await runSteps(results.length);
      }
      for (const [index, parts] of results.entries()) {
        assert.match(
          outputs[index]!,
          new RegExp(parts.map(({ source }) => source).join(String.raw`[\s\S]*`)),
        );
      }
      assert.equal(await region().getByRole('alert').count(), 0);
      const manual = (await region().getByText('Explanation:').textContent()) ?? '';
      assert.ok(existsSync(new URL(`../../${manual.split(' ').at(-1)}`, import.meta.url)), manual);
      await assertOnKoreanPhone(page);
      await untilRestored();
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
  });

  test('a double click runs one step, the tour survives a change of view, and Cancel restores the cluster', async () => {
    await open('cap');
    const step = region().getByRole('button', { name: 'Run this step' });
    await step.click();
    await region().locator('.tour > li').nth(1).waitFor();
    // The second click of a double click, which arrives when a fast step has already ended.
    await step.dispatchEvent('click', { detail: 2 });
    assert.ok(await step.isEnabled());
    assert.ok(await cardOf('n1').getByRole('button').first().isDisabled(), 'no other fault is offered');
    await page.getByRole('link', { name: 'Ring', exact: true }).click();
    await page.getByText('Shares of all keys').waitFor();
    await assertOnKoreanPhone(page);
    await page.getByRole('link', { name: 'Return to the running tour' }).click();
    assert.match(await runStep(1), refused);
    await region().getByRole('button', { name: 'Cancel the tour' }).click();
    await region().getByText('The tour was cancelled.').waitFor();
    await untilRestored();
  });

  test('a tour breaks nothing while a node is down, and starts when it is back', async () => {
    await cardOf('n3').getByRole('button', { name: 'Kill' }).click();
    await cardOf('n3').getByRole('button', { name: 'Revive' }).waitFor();
    await open('hinted-handoff');
    await region().getByText('n3 is not running. Revive it above.').waitFor();
    assert.ok(await region().getByRole('button', { name: 'Run this step' }).isDisabled());
    assert.deepEqual(await devState(), { faults: { n3: 'kill' } });
    await assertOnKoreanPhone(page);
    await cardOf('n3').getByRole('button', { name: 'Revive' }).click();
    assert.match(await runStep(0), /→ OK/);
  });

  test('a reload revives the node that the tour has killed', async () => {
    assert.deepEqual(Object.values((await devState())!.faults), ['kill']);
    await page.reload();
    await region().getByRole('button', { name: 'Run this step', disabled: false }).waitFor();
    assert.deepEqual(
      await devState(),
      { faults: {}, tour: 'running' },
      'the link has started the tour again',
    );
    await region().getByRole('button', { name: 'Cancel the tour' }).click();
    await untilRestored();
  });

  test('a second tab waits for the first, whose closing removes the node that is still joining', async () => {
    const { page: other } = await openPage(browser, `${url}#trial/consistent-hashing`);
    const step = other.getByRole('button', { name: 'Run this step' });
    await step.click();
    await open('tombstones');
    await region().getByText('Another tab runs a tour.').waitFor();
    const joins = (): number => cluster.dev.stdout.split('joins, at port').length;
    const before = joins();
    await step.click();
    await until(() => joins() > before, 'a node is started', BROWSER_MS);
    await other.context().close();
    await region().getByRole('button', { name: 'Run this step', disabled: false }).waitFor();
    assert.equal((await api<TopologyResponse>('v1/topology')).members.length, 3);
    await until(() => cluster.file().nodes.length === 3, 'its process has exited', BROWSER_MS);
  });

  test('a tour ends when another node dies, and undoes only its own fault', async () => {
    await runStep(0);
    const victim = 'n2' in (await devState())!.faults ? 'n3' : 'n2';
    await cluster.kill(Number(victim.slice(1)) - 1);
    await region().getByText('The tour has ended, because a node stopped').waitFor();
    const isUndone = async (): Promise<boolean> =>
      isDeepStrictEqual(await devState(), { faults: { [victim]: 'kill' } });
    await until(isUndone, 'the isolated node is connected again', BROWSER_MS);
    await cardOf(victim).getByRole('button', { name: 'Revive' }).click();
    await untilRestored();
    assert.deepEqual(errors, []);
  });
});
