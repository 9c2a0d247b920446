/** Output that must follow the pending replies does, but it does not wait for a blocked command. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { SimpleString } from '../../../src/resp/value.ts';
import { command, startServer } from '../../support/resp-server.ts';
import { until } from '../../support/wait.ts';

it('a message follows the pending replies, and overtakes a blocked command', async () => {
  const { server, executor, connect, close } = await startServer();
  try {
    const client = await connect();
    const push = (text: string): void => {
      const [session] = [...server.sessions()];
      session!.link.afterReplies(() => session!.link.push(bytesOf(`+${text}\r\n`)));
    };
    client.send(command('HOLD', 'a') + command('HOLD', 'b'));
    await until(() => executor.held.length === 2, 'both commands are in flight');
    push('one');
    executor.release('b');
    executor.release('a');
    await client.expect('+a\r\n+b\r\n+one\r\n');
    client.send(command('HOLD', 'c') + command('BLOCK', 'd'));
    await until(() => executor.held.length === 2, 'one of them blocks');
    push('two');
    executor.held.shift()!.complete(new SimpleString('c'));
    await client.expect('+c\r\n+two\r\n');
    push('three');
    await client.expect('+three\r\n');
    executor.release('d');
    await client.expect('+d\r\n');
    push('four');
    await client.expect('+four\r\n');
    assert.equal(client.received, '');
  } finally {
    await close();
  }
});
