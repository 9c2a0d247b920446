/** The step PATCH of DURE.TRANSACT on a replicated cluster. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OPERATIONS } from '../../../sim/world/resp.ts';
import { KIND_CHUNKED } from '../../../src/rows/names.ts';
import { rowKind } from '../../../src/rows/row.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { leaderOf } from '../../support/pumped-logs.ts';

function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ updates: OPERATIONS, ...options });
  const [first, second, third] = cluster.clients();
  return { cluster, first: first!, second: second!, third: third! };
}

const increment = (name: string): string => `k PATCH [{"op":"increment","path":"/${name}","value":1}]`;
const isApplied = (reply: string): boolean => reply.includes('|failed|*0|');
const read = (client: PumpedClient, path = ''): string =>
  client.askAndWait(['DURE.GET', 'k', 'PATH', path]).split('|').at(-2)!;

for (const store of ['SET k', 'JSON.SET k $']) {
  test(`concurrent patches after ${store} all count, and outlive their leader`, () => {
    const { cluster, first } = begin();
    first.askAndWait(`${store} {"a":0,"b":0,"c":0}`);
    const answers = Array.from({ length: 30 }, (_, at) =>
      cluster.client(cluster.ids[at % 3]!).send(`DURE.TRANSACT ${increment('abc'[at % 3]!)}`),
    );
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.ok(answers.map(shown).every(isApplied));
    const leader = leaderOf(cluster, 'k')!;
    cluster.kill(leader);
    const survivor = new PumpedClient(cluster, cluster.ids.find((id) => id !== leader)!);
    assert.equal(read(survivor), '{"a":10,"b":10,"c":10}');
  });

  test(`of two patches with the same version after ${store}, one is applied`, () => {
    const { cluster, first, second, third } = begin();
    first.askAndWait(`${store} {"n":0}`);
    const context = first.askAndWait('DURE.GET k').split('|')[4];
    const answers = [second, third].map((client) =>
      client.send(`DURE.TRANSACT k VERSION ${context} ${increment('n')}`),
    );
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.equal(answers.map(shown).filter(isApplied).length, 1);
    assert.equal(read(first, '/n'), '1');
  });

  test(`a patch after ${store} sees the earlier steps`, () => {
    const { first } = begin();
    first.askAndWait(`${store} {"n":0}`);
    assert.ok(
      isApplied(first.askAndWait(`DURE.TRANSACT ${increment('n')} k PEXPIRE 90000 ${increment('n')}`)),
    );
    assert.deepEqual([read(first), first.askAndWait('TTL k')], ['{"n":2}', ':90|']);
    assert.match(first.askAndWait(`DURE.TRANSACT k DEL  ${increment('n')}`), /not-found/);
    assert.ok(isApplied(first.askAndWait(`DURE.TRANSACT ${increment('n')} k SET {"n":7} ${increment('n')}`)));
    assert.deepEqual([read(first), first.askAndWait('TYPE k')], ['{"n":8}', '+string|']);
  });
}

test('a chunked string is patched', () => {
  const { cluster, first, second } = begin({
    limits: { parts: { headBytes: 40, partBytes: 60, standbyBytes: 100, stringBytes: 50 } },
  });
  const text = 'x'.repeat(200);
  first.askAndWait('SET k {"n":0,', `APPEND k "text":"${text}"}`);
  cluster.advance(20);
  assert.equal(rowKind(cluster.stored('n1', 'k')!), KIND_CHUNKED);
  assert.equal(read(second, '/n'), '0');
  assert.ok(isApplied(second.askAndWait(`DURE.TRANSACT ${increment('n')}`)));
  assert.equal(read(first), `{"n":1,"text":"${text}"}`);
});

test('DURE.GET refuses an invalid path', () => {
  const { first } = begin();
  for (const words of ['PATH', 'PATH a', 'PATH /~', 'FIELD /a'])
    assert.match(first.askAndWait(`DURE.GET k ${words}`), /^-ERR /, words);
});
