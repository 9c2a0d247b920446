/**
 * The page that every node serves at `/`, in a real browser, on three real nodes. The tests follow one another: the second
 * kills a node while the page is open, the last kills the one that the page came from.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { after, before, describe, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { BROWSER_MS, openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, isAlive } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';
import { until } from '../support/wait.ts';

const textOf = (reply: unknown): string => Buffer.from(reply as Uint8Array).toString();

/** A key that would do something if it were taken for HTML. */
const hostileKey = '<img src=x onerror="document.title=1">';

describe('the page of a node', { skip: skipWithoutBrowser }, () => {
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
  /** What a node makes of a member. */
  const statusOf = async (index: number, id: string): Promise<string | undefined> => {
    const { members } = (await (await fetch(`${pageOf(index)}status`)).json()) as StatusResponse;
    return members.find((member) => member.id === id)?.status;
  };
  /** What the buttons of the page do. */
  const treat = async (id: string, treatment: string): Promise<void> => {
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ id, treatment });
    const answer = await fetch(`${pageOf(0)}app/nodes`, { method: 'POST', headers, body });
    assert.ok(answer.ok, await answer.text());
  };
  const node = (id: string): ReturnType<Page['locator']> => page.locator(`[data-node="${id}"]`);

  test('says that all is well, and who is there', async () => {
    await page.getByRole('heading', { name: /^All is well/ }).waitFor();
    for (const id of ['n1', 'n2', 'n3']) await node(id).getByText(/^up /).waitFor();
  });

  test('names the keys that are asked for most, whatever they are called', async () => {
    const client = new RedisClient(cluster.respPort(1));
    await client.ask(['SET', hostileKey, 'v']);
    await client.ask(['COMMAND', 'DOCS']);
    await client.ask(['SET', 'catalogue', 'x'.repeat(150_000)]);
    await page.getByRole('region', { name: 'Large keys' }).getByText('SET catalogue').waitFor();
    assert.equal(await page.getByRole('region', { name: 'Large keys' }).getByText('COMMAND').count(), 0);
    let isOver = false;
    const load = (async () => {
      while (!isOver) await client.ask(['GET', hostileKey]);
    })();
    const keys = page.getByRole('region', { name: 'Hot keys' });
    await keys.getByText(hostileKey).waitFor();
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

  test('says which node is down, what to do, and how much waits for it', async () => {
    const client = new RedisClient(cluster.respPort(0));
    await client.ask(['DURE.POLICY', 'SET', 'while-away:', 'PA/EC', 'LEADERLESS']);
    await cluster.kill(2);
    await node('n3').getByText('down', { exact: true }).waitFor();
    for (let i = 0; i < 20; i++) await client.ask(['SET', `while-away:${i}`, 'v']);
    await node('n3')
      .getByText(/\d+ hints pending/)
      .waitFor();
    await page.getByText(/start n3 again/).waitFor();
    assert.equal(await node('n3').getByRole('link').count(), 0, 'its own page is down too');
    await treat('n3', 'revive');
    await node('n3').getByText(/^up /).waitFor();
    await node('n3').getByText('no hints pending').waitFor();
    await client.ask(['DURE.POLICY', 'UNSET', 'while-away:']);
    client.end();
  });

  test('shows where a key lies', async () => {
    const client = new RedisClient(cluster.respPort(1));
    const slot = Number(await client.ask(['CLUSTER', 'KEYSLOT', 'cart:7']));
    client.end();
    const answer = await fetch(`${pageOf(1)}v1/topology?lists=true`);
    const { partitions, lists } = (await answer.json()) as TopologyResponse;
    const owners = lists!.read[Math.floor((slot / 16_384) * partitions)]!.map((index) => lists!.ids[index]);
    await page.getByRole('link', { name: 'Ring' }).click();
    await page.getByLabel('Where is this key stored?').fill('cart:7');
    await page.getByText(`slot ${slot},`).waitFor();
    assert.deepEqual(await page.locator('.place li').allInnerTexts(), owners);
  });

  test('finds a key, and changes and deletes it, but not over the work of others', async () => {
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
    assert.ok(seconds > 1000 && seconds <= 5000, `it lives on for ${seconds} s`);
    await client.ask(['SET', key, 'of somebody else']);
    await value.fill('of one who has not seen that');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('Another client has changed it').waitFor();
    assert.equal(textOf(await client.ask(['GET', key])), 'of somebody else');
    await page.getByRole('button', { name: 'Reload' }).click();
    const isRead = async (): Promise<boolean> => (await value.inputValue()) === 'of somebody else';
    await until(isRead, 'it is read again', BROWSER_MS);
    await page.getByRole('button', { name: 'Delete', exact: true }).click();
    await page.getByRole('button', { name: 'Delete it permanently?' }).click();
    await page.getByText('Deleted.').waitFor();
    assert.equal(await client.ask(['GET', key]), null);
    assert.equal(await page.title(), 'Dure');
    client.end();
  });

  test('shows collections, and values that were written without knowing of each other', async () => {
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
    assert.deepEqual((await page.locator('.siblings code').allInnerTexts()).sort(), ['eggs', 'milk']);
    await page.getByRole('link', { name: 'Overview' }).click();
    client.end();
  });

  test('kills, freezes and brings back nodes by a click, under load', async () => {
    await page.getByRole('link', { name: 'Fault injection' }).click();
    await page.getByRole('slider').fill('80');
    await page.getByText(/^[1-9]\d* requests per second/).waitFor();
    await page.getByText('writes reach 3 of 3 replicas: 100 % of the keys').waitFor();
    const { pid } = cluster.node(1);
    await node('n2').getByRole('button', { name: 'Kill' }).click();
    await until(() => !isAlive(pid), 'n2 is killed', BROWSER_MS);
    const lag = node('n2').getByText(/ behind/);
    await lag.waitFor();
    await page.getByText('writes reach 2 of 3 replicas: 100 % of the keys').waitFor();
    await node('n2').getByRole('button', { name: 'Revive' }).click();
    await lag.waitFor({ state: 'hidden' });
    await node('n2').getByRole('button', { name: 'Freeze' }).click();
    await node('n2').getByText('down', { exact: true }).waitFor();
    assert.ok(isAlive(cluster.node(1).pid), 'it is frozen, not dead');
    await node('n2').getByRole('button', { name: 'Revive' }).click();
    await node('n2').getByText(/^up /).waitFor();
    await node('n2').getByRole('button', { name: 'Isolate' }).click();
    await until(async () => (await statusOf(0, 'n2')) === 'down', 'the others miss n2', BROWSER_MS);
    assert.notEqual(await statusOf(1, 'n2'), 'down', 'it runs, and takes requests');
    await node('n2').getByRole('button', { name: 'Restore links' }).click();
    await until(async () => (await statusOf(0, 'n2')) === 'alive', 'the others hear n2', BROWSER_MS);
    await lag.waitFor({ state: 'hidden' });
    await page.getByRole('slider').fill('0');
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('slows a node down by a click, and mends its links', async () => {
    const put = async (): Promise<number> => {
      const began = performance.now();
      const answer = await fetch(`${pageOf(0)}v1/keys/slow?w=2`, { method: 'PUT', body: 'v' });
      await answer.text();
      return performance.now() - began;
    };
    // Each way takes 100 ms longer, and a second copy is waited for.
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
    await until(isSlow, 'no write is quicker than the way there and back', BROWSER_MS);
    await page.getByRole('slider').fill('0');
    await node('n1').getByRole('button', { name: 'Restore links' }).click();
    await until(async () => (await put()) < roundTripMs, 'n1 is quick again', BROWSER_MS);
    await node('n1').getByRole('button', { name: 'Slow down' }).waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
  });

  test('brings back a node that was killed a moment before', async () => {
    const { pid } = cluster.node(1);
    const isUp = async (): Promise<boolean> => (await statusOf(1, 'n2').catch(() => 'down')) === 'alive';
    for (const treatment of ['kill', 'revive']) await treat('n2', treatment);
    await until(() => !isAlive(pid), 'n2 is killed', BROWSER_MS);
    await until(isUp, 'n2 is back', BROWSER_MS);
  });

  test('takes a node in and out, and says first what that moves', async () => {
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    const member = (id: string) => page.locator(`[data-member="${id}"]`);
    const plan = page.getByRole('form', { name: 'Planned change' });
    await page.getByRole('button', { name: 'Add a node…' }).click();
    await plan.getByText('n4: holds 0 % of the keys now, 75 % afterwards').waitFor();
    await plan.getByRole('button', { name: 'Apply' }).click();
    await member('n4').getByText('75 %').waitFor();
    await page.getByText('Membership change in progress').waitFor({ state: 'hidden' });

    await member('n4').getByRole('button', { name: 'Decommission…' }).click();
    await plan.getByText('n4: holds 75 % of the keys now, 0 % afterwards').waitFor();
    const [npx, dure, ...words] = (await plan.locator('code').textContent())!.split(' ');
    assert.deepEqual([npx, dure], ['npx', 'dure']);
    const told = execFileSync(DURE[0]!, [...DURE.slice(1), ...words, '--plan'], {
      encoding: 'utf8',
    });
    assert.match(told, /n4 holds 0 % of the keys, not 75 %[\s\S]*Nothing was changed/);
    await plan.getByRole('button', { name: 'Cancel', exact: true }).click();

    await page.getByRole('link', { name: 'Fault injection' }).click();
    await node('n4').getByRole('button', { name: 'Kill' }).click();
    await node('n4').getByText('down', { exact: true }).waitFor();
    await page.getByRole('link', { name: 'Manage', exact: true }).click();
    await member('n4').getByRole('button', { name: 'Remove…' }).click();
    await plan.getByText('n4: holds 75 % of the keys now, 0 % afterwards').waitFor();
    const button = plan.getByRole('button', { name: 'Apply' });
    assert.ok(await button.isDisabled(), 'data may be lost: the name is to be typed');
    await plan.getByLabel(/Type n4 to continue/).fill('n4');
    await button.click();
    await member('n4').waitFor({ state: 'detached' });
    for (const done of ['node|add', 'node|kill', 'members|remove']) {
      assert.ok(cluster.dev.stdout.includes(`"action":"${done}"`), `the audit log has ${done}`);
    }
  });

  test('says who asked for a change of members, also of another node', async () => {
    const post = async (path: string, body: object): Promise<void> => {
      const headers = { 'content-type': 'application/json' };
      const answer = await fetch(`${pageOf(1)}v1/${path}`, {
        method: 'POST',
        headers,
        body: JSON.stringify(body),
      });
      assert.ok(answer.ok, await answer.text());
    };
    const isSteady = async (): Promise<boolean> =>
      ((await (await fetch(`${pageOf(1)}status`)).json()) as StatusResponse).change === undefined;
    await page.getByRole('link', { name: 'Overview' }).click();
    await until(isSteady, 'the change before is over', BROWSER_MS);
    // The newcomer never says a word, so the change stays under way.
    const mute = createServer((socket) => socket.destroy())
      .listen(0, '127.0.0.1')
      .unref();
    await once(mute, 'listening');
    const { port } = mute.address() as AddressInfo;
    await post('nodes', { id: 'n9', host: '127.0.0.1', peerPort: port, respPort: 0, httpPort: 0 });
    await page.getByText(/Requested by user default from 127\.0\.0\.1:\d+, at n2/).waitFor();
    await post('topology/cancel', {});
    await page.getByText('Membership change in progress').waitFor({ state: 'hidden' });
    mute.close();
  });

  test('sets a policy, and takes it back', async () => {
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
    await plan.getByLabel('Policy').fill('R=1 W=3 STRICT');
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

  test('speaks Korean to a Korean browser, on a phone, and English when asked to', async () => {
    const phone = { locale: 'ko-KR', viewport: { width: 360, height: 740 }, colorScheme: 'dark' } as const;
    const { page: korean } = await openPage(browser, pageOf(1), phone);
    await korean.getByRole('heading', { name: /모두 정상/ }).waitFor();
    await cluster.kill(2);
    await korean.getByText('노드를 다시 시작하세요.').waitFor();
    await korean.getByRole('heading', { name: /노드 중단: n3 .+ 동안 응답 없음/ }).waitFor();
    await cluster.restart(2);
    const width = await korean.evaluate('document.documentElement.scrollWidth');
    assert.ok(Number(width) <= 360, `nothing is wider than the phone: ${width}`);
    await korean.getByRole('button', { name: 'English' }).click();
    await korean.getByRole('heading', { name: /^All is well/ }).waitFor();
    assert.ok(Number(await korean.evaluate('document.documentElement.scrollWidth')) <= 360, 'in English too');
    await korean.getByRole('link', { name: 'Data' }).click();
    await korean.locator('.keys button').first().click();
    const isInSight = async (): Promise<boolean> =>
      (await korean.locator('.facts').boundingBox())!.y < phone.viewport.height - 50;
    await until(isInSight, 'a key that is chosen comes into sight', BROWSER_MS);
    await korean.context().close();
  });

  test('leads to the pages of other nodes when its own has died', async () => {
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

describe('the page of a cluster with a password', { skip: skipWithoutBrowser }, () => {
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

  test('says how the cluster is, and shows and changes no data before one logs in', async () => {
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
    // To look is no work on the cluster: a page that is left open must not fill the audit log.
    assert.doesNotMatch(cluster.dev.stdout + cluster.dev.stderr, /audit.*token|token.*audit/);
  });

  test('shows a user who is no administrator the data that they may read, and not what others do', async () => {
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
