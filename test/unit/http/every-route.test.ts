/**
 * Calls every route of the data API as several users. A route is refused exactly to the users who may not run its
 * equivalent Redis command, and reveals nothing about other users' keys. A new route fails this test until its command
 * is listed.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../../support/fake-server.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';
import { sendRaw } from '../../support/http-raw.ts';
import { batch, open, plain } from '../../support/http-samples.ts';

const membershipCommand = 'cluster meet address port';

/** The command that is equivalent to the sample of each operation. docs/operating/users.md shows this table. */
const commands: Readonly<Record<string, string>> = {
  getKey: 'dure.get json',
  headKey: 'dure.get json',
  putKey: 'set new v',
  patchKey: 'dure.transact json patch []',
  deleteKey: 'del json',
  listKeys: 'scan 0',
  getTop: 'scan 0',
  getUsage: 'scan 0',
  listen: 'subscribe a',
  publish: 'publish a hello',
  transact: 'set new 1',
  followChanges: 'dure.changes read latest',
  describeFeed: 'dure.changes info',
  enableFeed: 'dure.changes enable',
  disableFeed: 'dure.changes disable',
  listPolicies: 'dure.policy list',
  setPolicy: 'dure.policy set p PC/EC',
  unsetPolicy: 'dure.policy unset p',
  joinNode: membershipCommand,
  makeJoinToken: membershipCommand,
  leaveNode: membershipCommand,
  removeNode: membershipCommand,
  replaceNode: membershipCommand,
  weighNode: membershipCommand,
  cancelChange: membershipCommand,
  setMaintenance: membershipCommand,
  acceptLoss: membershipCommand,
  changeSite: membershipCommand,
  forceTopology: membershipCommand,
  drainNode: 'shutdown',
};

/** These operations accept `?plan=true`, which needs the same permission. */
const planned: ReadonlySet<string> = new Set([
  'joinNode',
  'leaveNode',
  'weighNode',
  'setPolicy',
  'unsetPolicy',
]);

const users: Readonly<Record<string, string>> = {
  nobody: '',
  reader: '~* +@read',
  writer: '~* +@write',
  other: '~app:* &app.* +@all',
  json: '%R~json ~new &a +@all -@dangerous',
  all: '~* &* +@all',
};

function authorization(user: string): { readonly authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${user}:x`).toString('base64')}` };
}

async function withUsers(run: (api: HttpApi, admin: FakeClient) => Promise<void>): Promise<void> {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  for (const [user, rules] of Object.entries(users)) {
    client.askArgs(['acl', 'setuser', user, 'on', '>x', ...rules.split(' ').filter((rule) => rule !== '')]);
  }
  node.runtimePolicies.set('p', node.policy);
  await withHttpApi((api) => run(api, client), {}, node);
}

describe('every route', () => {
  test('is refused exactly to the users who may not run its equivalent command', () =>
    withUsers(async ({ port, node }, admin) => {
      const allowedCounts = new Map<string, number>();
      for (const { operation, path, sent } of plain) {
        // A batch has a status for each of its operations.
        if (operation === 'batch') continue;
        for (const user of Object.keys(users)) {
          for (const key of ['json', 'secret']) admin.ask(`set ${key} {"a":"hidden"}`);
          const dryRun = `acl dryrun ${user} ${commands[operation]}`;
          const isAllowed = open.has(operation) || admin.ask(dryRun) === '+OK|';
          const headers = { ...sent.headers, ...authorization(user) };
          const { status, text } = await sendRaw(port, path, { ...sent, headers });
          assert.equal(status !== 403, isAllowed, `${operation} by ${user}: ${status} ${text}`);
          assert.notEqual(status, 401);
          if (planned.has(operation)) {
            const plan = await sendRaw(port, `${path}?plan=true`, { ...sent, headers });
            assert.equal(plan.status !== 403, isAllowed, `plan of ${operation} by ${user}`);
          }
          allowedCounts.set(user, (allowedCounts.get(user) ?? 0) + Number(isAllowed));
          if (user === 'nobody' || user === 'other') assert.doesNotMatch(text, /secret|hidden/);
        }
      }
      assert.deepEqual([allowedCounts.get('nobody'), allowedCounts.get('all')], [1, plain.length - 1]);
      assert.ok(node.log.length > 0);
    }));

  test("with several operations checks each, and a listing has only the user's keys", () =>
    withUsers(async ({ port }, admin) => {
      for (const key of ['{a}1', 'app:{a}1', 'secret']) admin.ask(`set ${key} "hidden"`);
      const operations = [
        { op: 'get', key: '{a}1' },
        { op: 'get', key: 'app:{a}1' },
        { op: 'delete', key: 'secret' },
        { op: 'put', key: 'app:2', value: 1 },
      ];
      const headers = { ...batch().headers, ...authorization('other') };
      const { text } = await sendRaw(port, '/v1/batch', { ...batch(...operations), headers });
      const { results } = JSON.parse(text) as { results: { status: number }[] };
      assert.deepEqual(
        results.map(({ status }) => status),
        [403, 200, 403, 204],
      );
      const both = batch({ op: 'put', key: 'app:{a}1', value: 2 }, { op: 'get', key: '{a}1' });
      assert.equal((await sendRaw(port, '/v1/transactions', { ...both, headers })).status, 403);
      assert.match(admin.ask('get app:{a}1'), /hidden/);
      const list = await sendRaw(port, '/v1/keys', { headers });
      assert.deepEqual(
        (JSON.parse(list.text) as { keys: { key: string }[] }).keys.map(({ key }) => key).sort(),
        ['app:2', 'app:{a}1'],
      );
    }));

  test('records refusals in the ACL log, and rejects a wrong password', () =>
    withUsers(async ({ port }, admin) => {
      const as = (text: string) => ({
        headers: { authorization: `Basic ${Buffer.from(text).toString('base64')}` },
      });
      assert.equal((await sendRaw(port, '/v1/keys/secret', as('other:x'))).status, 403);
      assert.equal((await sendRaw(port, '/v1/keys/secret', as('other:y'))).status, 401);
      const log = admin.ask('acl log');
      assert.match(log, /\$4\|auth\|.*\$5\|other\|.*\$3\|key\|.*\$6\|secret\|/);
      // If the default user needs no password, an unknown name is taken for the credentials of a proxy.
      assert.equal((await sendRaw(port, '/v1/keys/none', as('stranger:y'))).status, 404);
      admin.ask('acl setuser default off');
      for (const sent of [{}, as('stranger:y'), as('default:')]) {
        assert.equal((await sendRaw(port, '/v1/keys/none', sent)).status, 401);
      }
      assert.equal((await sendRaw(port, '/repair', { method: 'POST', ...as('other:x') })).status, 200);
      assert.equal((await sendRaw(port, '/repair', { method: 'POST', ...as('reader:x') })).status, 403);
    }));

  test("for messages delivers only those that the user's current permissions allow", () =>
    withUsers(async ({ ask }, admin) => {
      const stop = new AbortController();
      const url = '/v1/messages?pattern=*';
      const response = await ask(url, { headers: authorization('all'), signal: stop.signal });
      assert.equal((await ask(url, { headers: authorization('other') })).status, 403);
      const received: string[] = [];
      const reading = (async () => {
        for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
          received.push(chunk);
          if (chunk.includes('last')) return;
        }
      })();
      admin.ask('publish news first');
      admin.ask('acl setuser all resetkeys ~app:*');
      admin.ask('publish __keyevent@0__:set secret');
      admin.ask('publish __keyevent@0__:set app:1');
      admin.ask('acl setuser all resetchannels');
      admin.ask('publish news taken');
      admin.ask('acl setuser all allchannels');
      admin.ask('publish news last');
      await reading;
      stop.abort();
      const text = received.join('');
      assert.match(text, /first.*app:1.*last/s);
      assert.doesNotMatch(text, /secret|taken/);
    }));
});
