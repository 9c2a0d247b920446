/** An unknown option is refused wherever options are accepted, and nothing is sent. The guide lists the known ones. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { connect } from '../../../client/index.ts';
import { BUDGET_NAMES, CALL_NAMES, CONNECT_NAMES, NEAR_CACHE_NAMES } from '../../../client/option-names.ts';
import { createNode } from '../../../embed/index.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';

/** Passes options without type checks, as plain JavaScript does. */
// biome-ignore lint/suspicious/noExplicitAny: the options are invalid on purpose
const untyped = (options: unknown): any => options;

test('an unknown option of a call is refused, because { ttl: 5 } would silently set no expiry', async () => {
  const nodes = await ScriptedCluster.start(1);
  const client = await connect({ nodes: nodes.addresses });
  try {
    const space = client.space<unknown>('s:');
    const calls: readonly (readonly [string, RegExp, () => Promise<unknown>])[] = [
      [
        'put',
        /`ttl` is not an option of a call: expected .*ttlMs/,
        () => client.put('a', 1, untyped({ ttl: 5 })),
      ],
      ['get', /`freshh` is not an option/, () => space.get('a', untyped({ freshh: true }))],
      ['delete', /`ctx` is not an option/, () => client.delete('a', untyped({ ctx: 'x' }))],
      ['update', /`retries` is not an option/, () => space.update('a', () => 1, untyped({ retries: 1 }))],
      ['getVersions', /`timeout` is not an option/, () => client.getVersions('a', untyped({ timeout: 1 }))],
      ['batch', /`timeout` is not an option/, () => client.batch([{ get: 'a' }], untyped({ timeout: 1 }))],
      ['scan', /`match` is not an option of scan/, () => client.scan(untyped({ match: 'x*' })).next()],
      ['not an object', /a call takes an object/, () => client.get('a', untyped(5))],
      ['null', /a call takes an object/, () => client.get('a', untyped(null))],
      ['space', /`code` is not an option of a space/, async () => client.space('x:', untyped({ code: 1 }))],
      [
        'consistency',
        /`quorm` is not an option of consistency/,
        () => client.get('a', { consistency: untyped({ r: 1, w: 1, quorm: 'strict' }) }),
      ],
      [
        'quorum',
        /quorum must be one of strict, sloppy/,
        () => client.get('a', { consistency: untyped({ r: 1, w: 1, quorum: 'STRICT' }) }),
      ],
      [
        'conflicts',
        /conflicts must be one of siblings, last-write-wins/,
        () => client.put('a', 1, { consistency: untyped({ preset: 'PA/EC', conflicts: 'sibling' }) }),
      ],
    ];
    for (const [name, message, call] of calls) {
      const error = await failure(call());
      assert.equal(error.code, 'invalid', name);
      assert.match(error.message, message);
    }
    const [line] = await client.batch([untyped({ put: 'a', value: 1, ttl: 5 })]);
    assert.ok(line?.ok === false && /`ttl` is not an option of a batch operation/.test(line.error.message));
    assert.equal(client.metrics().requests, 0);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
});

test('connect and createNode refuse unknown or missing options', async () => {
  const nodes = ['127.0.0.1:1'];
  const cases: readonly (readonly [Promise<unknown>, RegExp])[] = [
    [connect(untyped({ nodes, deadlineMS: 3 })), /`deadlineMS` is not an option of connect/],
    [connect(untyped(undefined)), /connect takes an object/],
    [connect(untyped({ nodes, retryBudget: { shares: 1 } })), /`shares` is not an option of retryBudget/],
    [connect(untyped({ nodes, nearCache: { entries: 1 } })), /`entries` is not an option of nearCache/],
    [createNode(untyped(undefined)), /createNode takes an object/],
  ];
  for (const [creation, message] of cases) {
    const error = await failure(creation);
    assert.equal(error.code, 'invalid');
    assert.match(error.message, message);
  }
});

test('the guide lists exactly the options that the client knows', () => {
  const guide = readFileSync(
    new URL('../../../docs/coding/typescript-client.md', import.meta.url),
    'utf8',
  ).split('## Options')[1]!;
  const rows = [...guide.matchAll(/^\| (`.*?) \|/gm)].flatMap(([, cell]) => cell!.match(/[\w.]+/g)!);
  assert.ok(rows.length > 20, `${rows.length} options`);
  const inner = (section: string): string[] =>
    rows.filter((name) => name.startsWith(`${section}.`)).map((name) => name.split('.')[1]!);
  assert.deepEqual(new Set(inner('retryBudget')), BUDGET_NAMES.known);
  assert.deepEqual(new Set(inner('nearCache')), NEAR_CACHE_NAMES.known);
  assert.deepEqual(new Set(rows.map((name) => name.split('.')[0]!)), CONNECT_NAMES.known);
  const callOptions = /Options of a call: ([^.]*)\./.exec(guide)![1]!.match(/(?<=`)\w+(?=`)/g)!;
  assert.deepEqual(new Set(callOptions), CALL_NAMES.known);
});
