/**
 * The status page that every node serves at `/`, in a real browser, on three real nodes. The tests share one open page
 * and run in order; the last kills the node that served it.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { after, before, describe, test } from 'node:test';
import type { Browser, Locator, Page } from 'playwright-core';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import type { ClusterOverview } from '../../src/http/page/cluster-overview.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { BROWSER_MS, openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { assertFitsScreen, assertOnKoreanPhone, assertTranslated } from '../support/page-checks.ts';
import { DURE, isAlive } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';
import { until } from '../support/wait.ts';

const textOf = (reply: unknown): string => Buffer.from(reply as Uint8Array).toString();
const contentOf = async (locator: Locator): Promise<string> => (await locator.textContent()) ?? '';

/** A key that would run a script if it were rendered as HTML. */
const htmlKey = '<img src=x onerror="document.title=1">';

describe('the status page', { skip: skipWithoutBrowser }, () => {
  let cluster: TestCluster;
  let browser: Browser;
  let page: Page;
  let errors: string[];

  before(async () => {
    cluster = await TestCluster.start();
    browser = await openBrowser();
    ({ page, errors } = await openPage(browser, pageOf(0)));
  });
  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  const pageOf = (index: number): string => `http://127.0.0.1:${cluster.node(index).httpPort}/`;
  /** Returns the status of a member as one node sees it. */
  const statusOf = async (index: number, id: string): Promise<string | undefined> => {
    const { members } = (await (await fetch(`${pageOf(index)}status`)).json()) as StatusResponse;
    return members.find((member) => member.id === id)?.status;
  };
  /** Injects a fault as the page's buttons do. */
  const inject = async (id: string, fault: string): Promise<void> => {
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ id, treatment: fault });
    const response = await fetch(`${pageOf(0)}app/nodes`, { method: 'POST', headers, body });
    assert.ok(response.ok, await response.text());
  };
  const node = (id: string): ReturnType<Page['locator']> => page.locator(`[data-node="${id}"]`);

  test('shows a healthy cluster and all its nodes', async () => {
    await page.getByRole('heading', { name: /^All is well/ }).waitFor();
    for (const id of ['n1', 'n2', 'n3']) await node(id).getByText(/^up /).waitFor();
  });

  test('lists hot and large keys, and escapes their names', async () => {
    const client = new RedisClient(cluster.respPort(1));
    await client.ask(['SET', htmlKey, 'v']);
    await client.ask(['COMMAND', 'DOCS']);
    await client.ask(['SET', 'catalogue', 'x'.repeat(150_000)]);
    await page.getByRole('region', { name: 'Large keys' }).getByText('SET catalogue').waitFor();
    assert.equal(await page.getByRole('region', { name: 'Large keys' }).getByText('COMMAND').count(), 0);
    let isOver = false;
    const load = (async () => {
      while (!isOver) await client.ask(['GET', htmlKey]);
    })();
    const keys = page.getByRole('region', { name: 'Hot keys' });
    await keys.getByText(htmlKey).waitFor();
    await page
      .getByRole('region', { name: 'Commands', exact: true })
      .getByRole('rowheader', { name: 'get' })
      .waitFor();
    isOver = true;
    await load;
    client.end();
    assert.equal(await page.title(), 'Dure');
    assert.equal(await keys.locator('img').count(), 0);
  });

  test('shows a node that is down, with its remedy and its pending hints', async () => {
    const client = new RedisClient(cluster.respPort(0));
    await client.ask(['DURE.POLICY', 'SET', 'while-away:', 'PA/EC', 'LEADERLESS']);
    await cluster.kill(2);
    await node('n3').getByText('down', { exact: true }).waitFor();
    for (let i = 0; i < 20; i++) await client.ask(['SET', `while-away:${i}`, 'v']);
    await node('n3')
      .getByText(/\d+ hints pending/)
      .waitFor();
    await page.getByText(/start n3 again/).waitFor();
    await node('n3').getByText('Gossip: 2 of 2 peers mark it down').waitFor();
    assert.equal(
      await node('n3').getByRole('link').count(),
      0,
      'a node that is down has no link to its page',
    );
    await inject('n3', 'revive');
    await node('n3').getByText(/^up /).waitFor();
    await node('n3')
      .getByText(/hints pending/)
      .waitFor({ state: 'hidden' });
    await client.ask(['DURE.POLICY', 'UNSET', 'while-away:']);
    client.end();
  });

  test('shows the slot and replicas of a key', async () => {
    const client = new RedisClient(cluster.respPort(1));
    const slot = Number(await client.ask(['CLUSTER', 'KEYSLOT', 'cart:7']));
    client.end();
    const response = await fetch(`${pageOf(1)}v1/topology?lists=true`);
    const { partitions, lists } = (await response.json()) as TopologyResponse;
    const replicas = lists!.read[Math.floor((slot / 16_384) * partitions)]!.map((index) => lists!.ids[index]);
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByLabel('Where is this key stored?').fill('cart:7');
    await page.getByText(`slot ${slot},`).waitFor();
    const chips = await page.locator('.place li').allInnerTexts();
    assert.deepEqual(
      chips.map((chip) => chip.replace(' (leader)', '')),
      replicas,
    );
  });

  test('finds, edits and deletes a key, and does not overwrite a concurrent change', async () => {
    const client = new RedisClient(cluster.respPort(1));
    const key = 'note:<script>document.title=1</script>';
    await client.ask(['SET', key, '<script>document.title=2</script>', 'EX', '5000']);
    await page.getByRole('link', { name: 'Data' }).click();
    await page.getByLabel('Keys that begin with').fill('note:');
    await page.getByRole('button', { name: 'Find' }).click();
    await page.getByRole('button', { name: key }).click();
    const value = page.getByLabel('Value');
    assert.equal(await value.inputValue(), '<script>document.title=2</script>');
    await value.fill('changed');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('Saved.').waitFor();
    assert.equal(textOf(await client.ask(['GET', key])), 'changed');
    const seconds = Number(await client.ask(['TTL', key]));
    assert.ok(seconds > 1000 && seconds <= 5000, `the key keeps its TTL, which is ${seconds} s`);
    await client.ask(['SET', key, 'of somebody else']);
    await value.fill('of one who has not seen that');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('The key has changed or expired since it was read').waitFor();
    assert.equal(textOf(await client.ask(['GET', key])), 'of somebody else');
    await page.getByRole('button', { name: 'Reload' }).click();
    const isRead = async (): Promise<boolean> => (await value.inputValue()) === 'of somebody else';
    await until(isRead, 'the value is reloaded', BROWSER_MS);
    await page.getByRole('button', { name: 'Delete', exact: true }).click();
    await page.getByRole('button', { name: 'Delete it permanently?' }).click();
    await page.getByText('Deleted.').waitFor();
    assert.equal(await client.ask(['GET', key]), null);
    assert.equal(await page.title(), 'Dure');
    client.end();
  });

  /** Opens a key, runs an edit, saves, and waits until the key has been read again. */
  const save = async (key: string, edit: (value: Locator) => Promise<void>): Promise<void> => {
    await page.goto(`${pageOf(0)}#data/${encodeURIComponent(key)}`);
    const view = page.getByRole('region', { name: key, exact: true });
    await edit(view.getByLabel('Value'));
    await view.getByRole('button', { name: 'Save' }).click();
    await view.getByText('Saved.').waitFor();
    await view.getByRole('button', { name: 'Save', disabled: false }).waitFor();
  };

  test('saving keeps the line breaks and the expiry that the user did not change', async () => {
    const client = new RedisClient(cluster.respPort(1));
    const stateOf = async (key: string): Promise<readonly unknown[]> => [
      textOf(await client.ask(['GET', key])),
      Number(await client.ask(['PEXPIRETIME', key])),
    ];
    const expiry = Date.now() + 3_600_123;
    await client.ask(['SET', 'mail', Buffer.from('\ufeffone\r\ntwo\nthree\r\0\r\n'), 'PXAT', String(expiry)]);
    await save('mail', async (value) => {
      await value.press('Control+Home');
      await value.press('End');
      await value.pressSequentially('!\nnew');
      await value.press('Control+End');
      await value.pressSequentially('end');
    });
    assert.deepEqual(await stateOf('mail'), ['\ufeffone!\r\nnew\r\ntwo\nthree\r\0\r\nend', expiry]);

    await client.ask(['DURE.POLICY', 'SET', 'session:', 'PC/EC', 'TTL=15m']);
    await client.ask(['DURE.POLICY', 'SET', 'session:cart:', 'PA/EC', 'SIBLINGS', 'TTL=15m']);
    for (const key of ['session:1', 'session:cart:1']) {
      await client.ask(['SET', key, 'a\r\n', 'PXAT', String(expiry)]);
      await save(key, (value) => value.fill('b\n'));
      assert.deepEqual(await stateOf(key), ['b\r\n', expiry], key);
      const lasting = `${key}:lasting`;
      await client.ask(['SET', lasting, 'a']);
      await client.ask(['PERSIST', lasting]);
      await save(lasting, (value) => value.fill('b'));
      assert.deepEqual(await stateOf(lasting), ['b', -1], `${lasting} does not get the policy's TTL`);
    }
    await save('session:1', async (value) => {
      await value.fill('c');
      await page.getByLabel('Only if unchanged').uncheck();
      await client.ask(['PEXPIREAT', 'session:1', String(expiry + 5000)]);
    });
    assert.deepEqual(await stateOf('session:1'), ['c', expiry + 5000]);

    await save('mail', () =>
      page.getByRole('region', { name: 'mail' }).getByLabel('Time to live').fill('7d'),
    );
    const [text, later] = await stateOf('mail');
    assert.match(String(text), /^\ufeffone!\r\nnew\r\ntwo\nthree\r/);
    assert.ok(Number(later) > expiry + 86_400_000);
    for (const prefix of ['session:', 'session:cart:']) await client.ask(['DURE.POLICY', 'UNSET', prefix]);
    client.end();
  });

  test('a double click or a repeated key saves once, and confirms no deletion', async () => {
    const client = new RedisClient(cluster.respPort(1));
    await client.ask(['SET', 'twice', 'v']);
    await page.goto(`${pageOf(0)}#data/twice`);
    const view = page.getByRole('region', { name: 'twice' });
    const writes: string[] = [];
    let gate = Promise.withResolvers<void>();
    await page.route('**/v1/keys/twice*', async (route) => {
      const method = route.request().method();
      if (method !== 'GET') {
        writes.push(method);
        await gate.promise;
      }
      await route.continue();
    });
    const button = view.getByRole('button', { name: 'Save' });
    const submitTwice = "for (const _ of [1, 2]) document.querySelector('.editor').requestSubmit()";
    for (const repeat of [() => button.dblclick(), () => page.evaluate(submitTwice)]) {
      gate = Promise.withResolvers();
      await button.waitFor();
      await repeat();
      gate.resolve();
      await view.getByRole('button', { name: 'Save', disabled: false }).waitFor();
      assert.equal((await contentOf(view.getByRole('status'))).trim(), 'Saved.');
    }
    await view.getByRole('button', { name: 'Delete', exact: true }).dblclick();
    const confirm = view.getByRole('button', { name: 'Delete it permanently?' });
    await confirm.waitFor();
    assert.deepEqual(writes, ['PUT', 'PUT']);
    await page.getByLabel('Keys that begin with').fill('twice');
    await page.getByRole('button', { name: 'Find' }).click();
    await page.locator('.keys').getByText('twice').waitFor();
    await confirm.dblclick();
    await page.locator('.keys').getByText('twice').waitFor({ state: 'detached' });
    assert.equal((await contentOf(view.getByRole('status'))).trim(), 'Deleted.');
    assert.deepEqual(writes, ['PUT', 'PUT', 'DELETE']);
    await page.unrouteAll();
    client.end();
  });

  test('shows collections and siblings', async () => {
    const client = new RedisClient(cluster.respPort(1));
    await client.ask(['HSET', 'user:1', 'name', 'Ada']);
    for (const text of ['eggs', 'milk']) {
      const address = `${pageOf(1)}v1/keys/basket?consistency=PA/EC%20SIBLINGS`;
      assert.equal((await fetch(address, { method: 'PUT', body: text })).status, 204);
    }
    await page.goto(`${pageOf(0)}#data/user%3A1`);
    await page.getByText('A hash is shown as JSON').waitFor();
    assert.match((await page.locator('pre').textContent()) ?? '', /"name": "Ada"/);
    await page.goto(`${pageOf(0)}#data/basket`);
    await page.getByText('This key has 2 siblings').waitFor();
    await assertFitsScreen(page);
    assert.deepEqual((await page.locator('.siblings code').allInnerTexts()).sort(), ['eggs', 'milk']);
    await page.getByRole('link', { name: 'Overview' }).click();
    client.end();
  });

  test('kills, freezes, isolates and revives nodes under load', async () => {
    await page.getByRole('link', { name: 'Fault injection' }).click();
    await page.getByRole('slider').fill('80');
    await page.getByText(/^[1-9]\d* requests per second/).waitFor();
    await page.getByText('n1 reaches 3 of 3 replicas: 100 % of the keys').waitFor();
    const { pid } = cluster.node(1);
    await node('n2').getByRole('button', { name: 'Kill' }).click();
    await until(() => !isAlive(pid), 'n2 is killed', BROWSER_MS);
    const lag = node('n2').getByText(/ behind/);
    await lag.waitFor();
    await page.getByText('n1 reaches 2 of 3 replicas: 100 % of the keys').waitFor();
    await node('n2').getByRole('button', { name: 'Revive' }).click();
    await lag.waitFor({ state: 'hidden' });
    await node('n2').getByRole('button', { name: 'Freeze' }).click();
    await node('n2').getByText('down', { exact: true }).waitFor();
    assert.ok(isAlive(cluster.node(1).pid), 'the frozen process is still alive');
    await node('n2').getByRole('button', { name: 'Revive' }).click();
    await node('n2').getByText(/^up /).waitFor();
    await node('n2').getByRole('button', { name: 'Isolate' }).click();
    await until(async () => (await statusOf(0, 'n2')) === 'down', 'n1 considers n2 down', BROWSER_MS);
    assert.notEqual(await statusOf(1, 'n2'), 'down', 'the isolated node still answers requests');
    await node('n2').getByRole('button', { name: 'Restore links' }).click();
    await until(async () => (await statusOf(0, 'n2')) === 'alive', 'n1 considers n2 alive', BROWSER_MS);
    await lag.waitFor({ state: 'hidden' });
    await page.getByRole('slider').fill('0');
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('describes a network partition as such, and calls no absent follower up to date', async () => {
    await page.getByRole('link', { name: 'Fault injection' }).click();
    const leaders = page.getByRole('region', { name: 'Leaders' });
    await leaders.getByText(': up to date').nth(1).waitFor();
    const leader = await contentOf(leaders.getByRole('cell').first());
    const follower = leader === 'n2' ? 'n3' : 'n2';
    // Nothing is written, so the follower misses no entry.
    await node(follower).getByRole('button', { name: 'Kill' }).dblclick();
    await node(follower).getByText('down', { exact: true }).waitFor();
    assert.match(await contentOf(leaders), new RegExp(`${follower}: [^:]*no answer`));
    await node(follower).getByRole('button', { name: 'Revive' }).click();
    await leaders.getByText(': up to date').nth(1).waitFor();

    for (const [id, others, reached] of [
      [follower, follower === 'n2' ? 'n1, n3' : 'n1, n2', 2],
      ['n1', 'n2, n3', 1],
    ] as const) {
      await node(id).getByRole('button', { name: 'Isolate' }).click();
      await page.getByRole('heading', { name: `${id} is running, but cut off from ${others}` }).waitFor();
      await node(id).getByText('running, but cut off').waitFor();
      await page.getByRole('heading', { name: new RegExp(`^too few nodes.*reported by ${id}`) }).waitFor();
      await page.getByText(`n1 reaches ${reached} of 3 replicas: 100 % of the keys`).waitFor();
      assert.doesNotMatch(await contentOf(page.locator('.verdict')), /\bstart |is down/);
      assert.doesNotMatch(await contentOf(leaders), new RegExp(`${id}: up to date`));
      await assertOnKoreanPhone(page);
      await page.reload();
      await node(id).getByRole('button', { name: 'Restore links' }).waitFor();
      assert.equal(await page.getByRole('button', { name: 'Restore links' }).count(), 1);
      await node(id).getByRole('button', { name: 'Restore links' }).click();
      await page.getByRole('heading', { name: /^All is well/ }).waitFor();
    }
  });

  test('delays the links of a node, and restores them', async () => {
    const put = async (): Promise<number> => {
      const began = performance.now();
      const response = await fetch(`${pageOf(0)}v1/keys/slow?w=2`, { method: 'PUT', body: 'v' });
      await response.text();
      return performance.now() - began;
    };
    // Each direction takes 100 ms longer, and the write waits for a second replica.
    const roundTripMs = 200;
    await page.getByRole('link', { name: 'Fault injection' }).click();
    await page.getByRole('slider').fill('40');
    await node('n1').getByRole('button', { name: 'Slow down' }).click();
    await page.getByText(/^[1-9]\d* requests per second, answered within ([2-9]\d\dms|\d.*s),/).waitFor();
    let slow = 0;
    const isSlow = async (): Promise<boolean> => {
      slow = (await put()) >= roundTripMs ? slow + 1 : 0;
      return slow === 5;
    };
    await until(isSlow, 'five consecutive writes take at least a round trip', BROWSER_MS);
    await page.getByRole('slider').fill('0');
    await node('n1').getByRole('button', { name: 'Restore links' }).click();
    await until(async () => (await put()) < roundTripMs, 'n1 is fast again', BROWSER_MS);
    await node('n1').getByRole('button', { name: 'Slow down' }).waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('revives a node immediately after it was killed', async () => {
    const { pid } = cluster.node(1);
    const isUp = async (): Promise<boolean> => (await statusOf(1, 'n2').catch(() => 'down')) === 'alive';
    for (const fault of ['kill', 'revive']) await inject('n2', fault);
    await until(() => !isAlive(pid), 'n2 is killed', BROWSER_MS);
    await until(isUp, 'n2 is back', BROWSER_MS);
  });

  test('adds and removes a node, and first shows how much data moves', async () => {
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    const member = (id: string) => page.locator(`[data-member="${id}"]`);
    const plan = page.getByRole('form', { name: 'Planned change' });
    await page.getByRole('button', { name: 'Add a node…' }).click();
    await plan.getByText('n4: holds 0 % of the keys now, 75 % afterwards').waitFor();
    await plan.getByRole('button', { name: 'Apply' }).dblclick();
    await member('n4').getByText('75 %').waitFor();
    await page.getByText('Membership change in progress').waitFor({ state: 'hidden' });

    await member('n4').getByRole('button', { name: 'Decommission…' }).click();
    await plan.getByText('n4: holds 75 % of the keys now, 0 % afterwards').waitFor();
    const [npx, dure, ...words] = (await plan.locator('code').textContent())!.split(' ');
    assert.deepEqual([npx, dure], ['npx', 'dure']);
    const planOutput = execFileSync(DURE[0]!, [...DURE.slice(1), ...words, '--plan'], {
      encoding: 'utf8',
    });
    assert.match(planOutput, /n4 holds 0 % of the keys, not 75 %[\s\S]*Nothing was changed/);
    await plan.getByRole('button', { name: 'Cancel', exact: true }).click();

    await page.getByRole('link', { name: 'Fault injection' }).click();
    await node('n4').getByRole('button', { name: 'Kill' }).click();
    await node('n4').getByText('down', { exact: true }).waitFor();
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    await member('n4').getByRole('button', { name: 'Remove…' }).click();
    await plan.getByText('n4: holds 75 % of the keys now, 0 % afterwards').waitFor();
    const button = plan.getByRole('button', { name: 'Apply' });
    assert.ok(await button.isDisabled(), 'a removal that may lose data requires typing the name');
    await plan.getByLabel(/Type n4 to continue/).fill('n4');
    await button.click();
    await member('n4').waitFor({ state: 'detached' });
    assert.equal(cluster.dev.stdout.match(/n\d joins, at port/g)?.length, 1, 'a double click adds one node');
    for (const done of ['node|add', 'node|kill', 'members|remove']) {
      assert.ok(cluster.dev.stdout.includes(`"action":"${done}"`), `the audit log has ${done}`);
    }
  });

  test('shows which user requested a membership change, also at another node', async () => {
    const post = async (path: string, body: object): Promise<void> => {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(`${pageOf(1)}v1/${path}`, {
        method: 'POST',
        headers,
        body: JSON.stringify(body),
      });
      assert.ok(response.ok, await response.text());
    };
    const isSteady = async (): Promise<boolean> =>
      ((await (await fetch(`${pageOf(1)}status`)).json()) as StatusResponse).change === undefined;
    await page.getByRole('link', { name: 'Overview' }).click();
    await until(isSteady, 'the previous change has ended', BROWSER_MS);
    // The joining node never responds, so the change stays in progress.
    const unresponsive = createServer((socket) => socket.destroy())
      .listen(0, '127.0.0.1')
      .unref();
    await once(unresponsive, 'listening');
    const { port } = unresponsive.address() as AddressInfo;
    await post('nodes', { id: 'n9', host: '127.0.0.1', peerPort: port, respPort: 0, httpPort: 0 });
    await page.getByText(/Requested by user default from 127\.0\.0\.1:\d+, at n2/).waitFor();
    await post('topology/cancel', {});
    await page.getByText('Membership change in progress').waitFor({ state: 'hidden' });
    unresponsive.close();
  });

  test('sets a policy, and resets it', async () => {
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    const policies = page.getByRole('region', { name: 'Policies' });
    const plan = policies.getByRole('form', { name: 'Planned change' });
    await policies.getByRole('button', { name: 'New policy…' }).click();
    await plan.getByLabel('Keys that begin with').fill('lock:');
    await plan.getByLabel('Policy').fill('PC/XX');
    await plan
      .getByRole('alert')
      .getByText(/PC\/XX/)
      .waitFor();
    assert.ok(await plan.getByRole('button', { name: 'Apply' }).isDisabled());
    await assertOnKoreanPhone(page);
    await plan.getByLabel('Policy').fill('R=1 W=3 STRICT');
    await plan.getByLabel('Keys that begin with').fill('.');
    await plan.getByText('A browser cannot send the names').waitFor();
    await plan.getByLabel('Keys that begin with').fill('lock:');
    await plan.getByText('a read needs 1 and a write needs 3 of 3 replicas').waitFor();
    await plan.getByRole('button', { name: 'Apply' }).click();
    await policies.getByText('Applied on all nodes.').waitFor();
    const client = new RedisClient(cluster.respPort(1));
    const [, prefix] = (await client.ask(['DURE.POLICY', 'GET', 'lock:1'])) as readonly unknown[];
    assert.equal(textOf(prefix), 'lock:');
    await policies.getByRole('button', { name: 'Reset…' }).click();
    await plan.getByText("as in the nodes' configuration").waitFor();
    await plan.getByRole('button', { name: 'Apply' }).click();
    await policies.getByRole('rowheader', { name: /^lock:/ }).waitFor({ state: 'detached' });
    client.end();
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('every view is translated, and shows all columns of its tables on a phone', async () => {
    const client = new RedisClient(cluster.respPort(0));
    const long = 'x'.repeat(60);
    await page.goto(`${pageOf(0)}#overview`);
    await client.ask(['DURE.POLICY', 'SET', long, 'PC/EC']);
    let isOver = false;
    const load = (async () => {
      while (!isOver) await client.ask(['INCRBYFLOAT', long, '1']);
    })();
    try {
      await page.getByRole('region', { name: 'Hot keys' }).getByText(long).waitFor();
      await page.getByRole('rowheader', { name: 'incrbyfloat' }).waitFor();
      await assertOnKoreanPhone(page);
    } finally {
      isOver = true;
      await load;
    }
    await page.goto(`${pageOf(0)}#ring/${long}`);
    await page.locator('.place').waitFor();
    await assertOnKoreanPhone(page);
    await page.goto(`${pageOf(0)}#manage`);
    await page.getByRole('rowheader', { name: long }).waitFor();
    await page.locator('[data-member="n3"]').getByRole('button', { name: 'Decommission…' }).click();
    await page.getByText('Only 2 members will be left').waitFor();
    await assertOnKoreanPhone(page);
    await page.goto(`${pageOf(0)}#data/${long}`);
    await page.getByLabel('Time to live').fill('soon');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('expected a time with its unit').waitFor();
    await assertOnKoreanPhone(page);
    await client.ask(['DURE.POLICY', 'UNSET', long]);
    client.end();
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('is in Korean for a Korean browser, fits a phone, and switches to English on request', async () => {
    const phone = { locale: 'ko-KR', viewport: { width: 360, height: 740 }, colorScheme: 'dark' } as const;
    const { page: korean } = await openPage(browser, pageOf(1), phone);
    await korean.getByRole('heading', { name: /모두 정상/ }).waitFor();
    await cluster.kill(2);
    await korean.getByText('노드를 다시 시작하세요.').waitFor();
    await korean.getByRole('heading', { name: /노드 중단: n3 .+ 동안 응답 없음/ }).waitFor();
    await korean.goto(`${pageOf(1)}#trial`);
    await korean.getByRole('button', { name: '되살리기' }).waitFor();
    await assertTranslated(korean);
    await korean.goto(`${pageOf(1)}#overview`);
    await cluster.restart(2);
    const width = await korean.evaluate('document.documentElement.scrollWidth');
    assert.ok(Number(width) <= 360, `nothing is wider than the phone: ${width}`);
    await korean.getByRole('button', { name: 'English' }).click();
    await korean.getByRole('heading', { name: /^All is well/ }).waitFor();
    assert.ok(
      Number(await korean.evaluate('document.documentElement.scrollWidth')) <= 360,
      'the English page fits the phone too',
    );
    await korean.getByRole('link', { name: 'Data' }).click();
    await korean.locator('.keys button').first().click();
    const isVisible = async (): Promise<boolean> =>
      (await korean.locator('.facts').boundingBox())!.y < phone.viewport.height - 50;
    await until(isVisible, 'the selected key is scrolled into view', BROWSER_MS);
    await korean.context().close();
  });

  test('links to the pages of other nodes when its own has died', async () => {
    await cluster.kill(0);
    await page
      .getByRole('alert')
      .getByText(/n1.* does not answer/)
      .waitFor();
    await page.getByRole('alert').getByRole('link', { name: 'n2' }).click();
    await page.waitForURL(pageOf(1));
    await node('n1').getByText('down', { exact: true }).waitFor();
    assert.deepEqual(errors, []);
  });
});

describe('the status page of a cluster with several groups', { skip: skipWithoutBrowser }, () => {
  let cluster: TestCluster;
  let browser: Browser;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 4 });
    browser = await openBrowser();
  });
  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  const pageOf = (index: number): string => `http://127.0.0.1:${cluster.node(index).httpPort}/`;
  const getJson = async <T>(index: number, path: string): Promise<T> =>
    (await (await fetch(pageOf(index) + path)).json()) as T;
  const indexOf = (id: string): number => Number(id.slice(1)) - 1;
  const key = 'stock:7';
  /** The replicas of the key, sorted. Its fourth node serves the page, and is never killed. */
  let members: readonly string[];
  let outsider: number;
  let killed: string;

  /** Increments the key, and returns true if that succeeded. */
  const increment = async (): Promise<boolean> => {
    const client = new RedisClient(cluster.respPort(outsider));
    const reply = await client.ask(['INCR', key]).catch(() => undefined);
    client.end();
    return typeof reply === 'number' || typeof reply === 'bigint';
  };

  test('names the leader, and after its death the successor, the reason and the lag', async () => {
    const client = new RedisClient(cluster.respPort(0));
    // A later test needs updates that continue without a majority.
    await client.ask(['DURE.POLICY', 'SET', 'stock:', 'PA/EC']);
    await client.ask(['SET', key, '0']);
    const slot = Number(await client.ask(['CLUSTER', 'KEYSLOT', key]));
    client.end();
    const { partitions, lists } = await getJson<TopologyResponse>(0, 'v1/topology?lists=true');
    members = lists!.read[Math.floor((slot / 16_384) * partitions)]!.map((at) => lists!.ids[at]!).sort();
    outsider = indexOf(lists!.ids.find((id) => !members.includes(id))!);
    /** Waits for a member that reports itself as the leader. */
    const leaderAmong = async (ids: readonly string[]): Promise<string> => {
      let found: string | undefined;
      const isFound = async (): Promise<boolean> => {
        await increment();
        const statuses = await Promise.all(ids.map((id) => getJson<StatusResponse>(indexOf(id), 'status')));
        found = statuses.find(({ node, groups }) =>
          groups?.some((group) => group.members.join() === members.join() && group.leader === node),
        )?.node;
        return found !== undefined;
      };
      await until(isFound, 'the group has a leader', BROWSER_MS);
      return found!;
    };

    const { page, errors } = await openPage(browser, pageOf(outsider));
    const { page: ring } = await openPage(browser, `${pageOf(outsider)}#ring/${key}`);
    const row = page
      .getByRole('region', { name: 'Leaders' })
      .getByRole('row')
      .filter({ has: page.getByRole('rowheader', { name: members.join(', ') }) });
    /** Waits until both views name the current leader. That is asked anew each time, since leaders rebalance. */
    const shownLeader = async (ids: readonly string[]): Promise<string> => {
      let leader = '';
      const isShown = async (): Promise<boolean> => {
        leader = await leaderAmong(ids);
        const marked = await ring.locator('.place li', { hasText: '(leader)' }).allInnerTexts();
        const card = await contentOf(page.locator(`[data-node="${leader}"]`));
        const cell = await contentOf(row.getByRole('cell').first());
        return cell === leader && marked.join() === `${leader} (leader)` && /Leads \d of its 3/.test(card);
      };
      await until(isShown, 'the overview and the ring name the leader', BROWSER_MS);
      return leader;
    };

    killed = await shownLeader(members);
    await row.getByText(': up to date').nth(1).waitFor();
    assert.doesNotMatch(await contentOf(page.locator('.nodes')), /hints/);
    await cluster.kill(indexOf(killed));
    await shownLeader(members.filter((id) => id !== killed));
    await row.getByText(/n\d was elected .+ ago: n\d \w+/).waitFor();
    await row.locator('.waits', { hasText: `${killed}: ` }).waitFor();
    const shares = ring.getByRole('row').filter({ hasText: killed }).getByRole('cell');
    await shares.first().getByText('0 %', { exact: true }).waitFor();
    assert.doesNotMatch(await contentOf(page.locator(`[data-node="${killed}"]`)), /Lead|Follower/);
    assert.doesNotMatch(await contentOf(ring.locator('main')), /primary/i);
    assert.deepEqual(errors, []);
    for (const each of [page, ring]) await each.context().close();
  });

  test('remembers the updates that ran without a majority, when all nodes are back', async () => {
    const away = [killed, members.find((id) => id !== killed)!].map(indexOf);
    await cluster.kill(away[1]!);
    await until(increment, 'an increment falls back', BROWSER_MS);
    await until(increment, 'another increment falls back', BROWSER_MS);
    await Promise.all(away.map((index) => cluster.restart(index)));
    const { updates } = (await getJson<StatusResponse>(outsider, 'status')).withoutMajority!;

    const { page, errors } = await openPage(browser, pageOf(outsider), {
      viewport: { width: 360, height: 740 },
    });
    await page.getByRole('heading', { name: 'Healthy now, but updates ran without a majority.' }).waitFor();
    const verdict = await contentOf(page.locator('.verdict'));
    assert.match(verdict, new RegExp(`${updates} updates ran without a majority, the last \\S+`));
    assert.match(verdict, new RegExp(`Prefixes\\s*stock:\\S* \\(${updates}\\)`));
    assert.doesNotMatch(verdict, /All is well/);
    assert.ok(Number(await page.evaluate('document.documentElement.scrollWidth')) <= 360, 'it fits a phone');
    await page.getByRole('button', { name: '한국어' }).click();
    await page.getByRole('heading', { name: `과반수 없이 실행된 갱신 ${updates}건` }).waitFor();
    await page
      .getByRole('region', { name: '리더' })
      .getByText(/전 n\d 선출/)
      .first()
      .waitFor();
    assert.deepEqual(errors, []);
  });

  test('lists six of many groups, including the one that lags, and all on request', async () => {
    const overview = await getJson<ClusterOverview>(0, 'app/look');
    const groups = Array.from({ length: 9 }, (_, i) => ({
      members: ['n1', `m${i}`],
      partitions: 1,
      leader: 'n1',
      ballot: 1,
      followers: [{ id: `m${i}`, lagMs: i === 8 ? 5000 : 0, lagEntries: i === 8 ? 70 : 0 }],
    }));
    const { page } = await openPage(browser, 'about:blank');
    await page.route('**/app/look', (route) => route.fulfill({ json: { ...overview, groups } }));
    await page.goto(pageOf(0));
    const leaders = page.getByRole('region', { name: 'Leaders' });
    await leaders.getByText(/m8: 5(\.0)?s, 70 entries/).waitFor();
    assert.equal(await leaders.getByRole('rowheader').count(), 6);
    await leaders.getByRole('button', { name: 'Show all 9 groups' }).click();
    await leaders.getByRole('rowheader').nth(8).waitFor();
  });
});

describe('the status page of a cluster with a password', { skip: skipWithoutBrowser }, () => {
  let cluster: TestCluster;
  let browser: Browser;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, flags: ['--password', 'open sesame'] });
    browser = await openBrowser();
  });
  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  test("shows the cluster's status, but neither shows nor changes data before a login", async () => {
    const url = `http://127.0.0.1:${cluster.node(0).httpPort}/`;
    const { page, errors } = await openPage(browser, url);
    await page.locator('[data-node="n1"]').getByText(/^up /).waitFor();
    await page.getByText('Log in to see client activity').waitFor();
    await page.goto(`${url}#data/cart`);
    await page.getByRole('region', { name: 'cart' }).getByText('Log in to see client activity').waitFor();
    assert.equal(await page.getByRole('button', { name: 'Create' }).count(), 0);
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    await page.getByRole('region', { name: 'Members' }).getByText('100 %').waitFor();
    assert.equal(await page.getByRole('button', { name: 'Add a node…' }).count(), 0);
    await page.goto(`${url}#data/cart`);
    await page.getByLabel('Password').fill('wrong');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByText('Wrong password.').waitFor();
    await page.getByLabel('Password').fill('open sesame');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByRole('button', { name: 'Log out' }).waitFor();
    await page.getByLabel('Value').fill('full');
    await page.getByRole('button', { name: 'Create' }).click();
    await page.getByText('Saved.').waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('region', { name: 'Commands', exact: true }).waitFor();
    assert.deepEqual(errors, []);
    // Polling is not an administrative action, so an open page must not fill the audit log.
    assert.doesNotMatch(cluster.dev.stdout + cluster.dev.stderr, /audit.*token|token.*audit/);
  });

  test('shows a non-administrator no client activity, and rejects a write that the user may not make', async () => {
    const client = new RedisClient(cluster.respPort(0));
    await client.ask(['AUTH', 'open sesame']);
    await client.ask(['SET', 'note:1', 'for all']);
    await client.ask(['ACL', 'SETUSER', 'reader', 'on', '>reads', '%R~note:*', '+@read', '+dure.get']);
    client.end();
    const { page } = await openPage(browser, `http://127.0.0.1:${cluster.node(0).httpPort}/`);
    await page.getByLabel('User').fill('reader');
    await page.getByLabel('Password').fill('reads');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByText('this user is not one').waitFor();
    await page.goto(`http://127.0.0.1:${cluster.node(0).httpPort}/#data/note%3A1`);
    await page.getByLabel('Value').fill('changed');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText(/reader.*nothing was done/).waitFor();
  });
});
