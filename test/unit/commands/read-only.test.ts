/** A command that cannot write is sent as read-only, and never reports an unknown outcome. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import type { RequestOptions, UpdateDone } from '../../../src/node/api/api.ts';
import { FakeNode, inSplitMode, withoutLog } from '../../support/fake-node.ts';
import { fakeServer, showReply } from '../../support/fake-server.ts';

/** Records whether each update is read-only. */
class RecordingNode extends FakeNode {
  readonly readOnly: boolean[] = [];

  override update(
    key: string,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    this.readOnly.push(options.isReadOnly === true);
    super.update(key, operation, args, options, done);
  }
}

const library = `#!lua name=lib
redis.register_function{function_name='look', callback=function() return 1 end, flags={'no-writes'}}
redis.register_function('change', function() return 1 end)`;
const noWrites = '#!lua flags=no-writes\nreturn 1';
const unknown = new CodedError('deadline-exceeded', 'unknown', 'the write was sent');

/** Returns whether each update that the commands cause is read-only. */
function readOnlyOf(...commands: (string | string[])[]): boolean[] {
  const node = new RecordingNode();
  const { client } = fakeServer(node);
  assert.equal(client.askArgs(['function', 'load', library]), '$3|lib|');
  for (const command of commands) client.askArgs(typeof command === 'string' ? command.split(' ') : command);
  return node.readOnly;
}

describe('read-only updates', () => {
  const script = (name: string, source: string): string[] => [name, source, '1', 'k'];
  const reads = [
    ...[script('eval_ro', 'return 1'), script('eval', noWrites), 'fcall_ro look 1 k', 'fcall look 1 k'],
    'sort {t}l by {t}w*',
  ];
  const writes = [script('eval', 'return 1'), 'fcall change 1 k', 'sort {t}l store {t}m', 'hset h f v'];

  it('are the commands that cannot write, alone or in MULTI', () => {
    for (const command of [...reads, ...writes]) {
      const expected = [reads.includes(command)];
      assert.deepEqual(readOnlyOf(command), expected, String(command));
      assert.deepEqual(readOnlyOf('multi', command, 'exec'), expected, `MULTI ${command}`);
    }
  });

  it('are the transactions without any write', () => {
    assert.deepEqual(readOnlyOf('watch k', 'multi', 'get k', 'ttl k', 'exec'), [true]);
    assert.deepEqual(readOnlyOf('multi', 'get k', 'del k', 'exec'), [false]);
    assert.deepEqual(readOnlyOf(['dure.transact', 'k', 'EXISTS', '', 'k', 'GET', '']), [true]);
    assert.deepEqual(readOnlyOf(['dure.transact', 'k', 'GET', '', 'k', 'DEL', '']), [false]);
  });
});

describe('a read that shares a transaction with a write whose outcome is unknown', () => {
  const readFailed = /^-TRYAGAIN (?!.*writ)/;

  it('fails as a read in a pipeline', () => {
    const node = withoutLog(new FakeNode());
    const { client } = fakeServer(node);
    node.failures.push(unknown);
    client.session.hasMoreInput = true;
    const [write, read] = [client.send(['incr', 'k']), client.send(['get', 'k'])];
    client.session.inputEnded();
    assert.match(showReply(write.reply), /^-UNKNOWN/);
    assert.match(showReply(read.reply), readFailed);
  });

  it('fails as a read in a MULTI that the mode split divides', () => {
    const node = inSplitMode(new FakeNode());
    const { client } = fakeServer(node);
    for (const line of ['multi', 'incr a', 'get a', 'incr b']) client.ask(line);
    node.failures.push(unknown);
    const [, write, read, other] = client.ask('exec').split('|');
    assert.match(write!, /^-UNKNOWN/);
    assert.match(read!, readFailed);
    assert.equal(other, ':1');
  });
});
