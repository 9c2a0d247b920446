/** The audit log records users and their actions over RESP and HTTP, and never passwords or values. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Audit, type AuditLevel } from '../../../src/commands/acl/audit.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import type { Log } from '../../../src/ports/log.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, FakeServerContext } from '../../support/fake-server.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { sendRaw } from '../../support/http-raw.ts';
import { batch, plain } from '../../support/http-samples.ts';
import { SCRIPTS } from '../../support/scripts.ts';

function setUp(level: AuditLevel): {
  dispatcher: Dispatcher;
  client: FakeClient;
  lines: string[];
  node: FakeNode;
} {
  const lines: string[] = [];
  const log: Log = {
    write: (_level, event, { user, action, detail, outcome } = {}) =>
      lines.push(`${event} ${user} ${action} [${detail}] ${outcome}`),
  };
  const [node, serverContext] = [new FakeNode(), new FakeServerContext()];
  const dispatcher = new Dispatcher(node, serverContext, SCRIPTS, new Audit(log, level));
  return { dispatcher, node, lines, client: new FakeClient(dispatcher, serverContext) };
}

describe('the audit log', () => {
  it('records who controls the change feed, and at the level all, who reads it', () => {
    const linesAt = (level: 'changes' | 'all'): string[] => {
      const { client, lines } = setUp(level);
      for (const words of ['enable prefix a', 'info', 'read oldest', 'disable'])
        client.ask(`dure.changes ${words}`);
      return lines;
    };
    const changes = [
      'audit default dure.changes|enable [prefix a] ERR',
      'audit default dure.changes|disable [] done',
    ];
    assert.deepEqual(linesAt('changes'), changes);
    assert.deepEqual(linesAt('all'), changes.toSpliced(1, 0, 'audit default dure.changes|read [] FEEDOFF'));
  });

  it('records changes of users, policies and settings, and refused attempts', () => {
    const { client, lines } = setUp('changes');
    for (const line of [
      'acl setuser bob on >secret <none',
      'acl setuser bob on >secret #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b ~a* +get',
      'dure.policy set cart: PC/EC',
      'config set maxclients 77',
      'set a value',
      'get a',
      'multi',
      'acl deluser carl',
      'exec',
      'auth bob wrong',
      'auth bob secret',
      'acl deluser bob',
      'flushall',
    ]) {
      client.ask(line);
    }
    assert.deepEqual(lines, [
      'audit default acl|setuser [bob] ERR',
      'audit default acl|setuser [bob on >*** #*** ~a* +get] done',
      'audit default dure.policy|set [cart: PC/EC] done',
      'audit default config|set [maxclients] ERR',
      'audit default acl|deluser [carl] done',
      'audit bob auth [] WRONGPASS',
      'audit bob acl|deluser [bob] NOPERM',
      'audit bob flushall [] NOPERM',
    ]);
  });

  it('records keys as its level requires, and never values', () => {
    for (const [level, count] of [
      ['off', 0],
      ['writes', 4],
      ['all', 6],
    ] as const) {
      const { client, lines } = setUp(level);
      for (const line of ['set a value', 'get a', 'mset b value c value', 'hset h field value', 'mget a b']) {
        client.ask(line);
      }
      client.askArgs(['eval', "return redis.call('set', KEYS[1], 'value')", '1', 'a']);
      assert.equal(lines.length, count, lines.join('\n'));
      assert.doesNotMatch(lines.join('\n'), /value|field/);
      if (level === 'writes') assert.equal(lines[1], 'audit default mset [b c] done');
    }
  });

  it('records the actions of the HTTP API', async () => {
    const { dispatcher, lines, node } = setUp('all');
    node.runtimePolicies.set('p', node.policy);
    await withHttpApi(
      async ({ port }) => {
        for (const { path, sent } of plain) await sendRaw(port, path, sent);
        await sendRaw(port, '/v1/batch', batch({ op: 'put', key: 'a', value: 'hidden' }));
      },
      { commands: dispatcher.context },
      node,
    );
    const logged = lines.join('\n');
    assert.doesNotMatch(logged, /hidden/);
    for (const part of [
      'default dure.get [json] done',
      'default set [new] done',
      'default del [json] done',
      'default dure.policy|set [p PC/EC] done',
      'default dure.policy|unset [p] done',
      'default members|join [n4] done',
      'default members|replace [n2 by n4] done',
      'default members|force [n2 n3] done',
      'default drain [n1] done',
    ]) {
      assert.ok(logged.includes(part), `${part} in\n${logged}`);
    }
  });
});
