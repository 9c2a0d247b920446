/** MONITOR. `test/differential/commands.ts` compares its format with that of Redis. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

function begin() {
  const { client, dispatcher, serverContext } = fakeServer(new FakeNode());
  const connect = () => new FakeClient(dispatcher, serverContext);
  const monitor = connect();
  const lines = () => monitor.messages.splice(0).map((line) => line.replace(/^.*?\] |\|$/g, ''));
  return { client, monitor, lines, connect, dispatcher };
}

describe('MONITOR', () => {
  it('shows every accepted command, with time, database and address', () => {
    const { client, monitor, lines } = begin();
    assert.equal(monitor.ask('MONITOR'), '+OK|');
    client.ask('get a');
    assert.match(monitor.messages[0]!, /^\+\d+\.\d{6} \[0 127\.0\.0\.1:50001\] "get" "a"\|$/);
    for (const line of ['nosuch', 'get', 'multi', 'incr a', 'exec']) client.ask(line);
    assert.deepEqual(lines(), ['"get" "a"', '"multi"', '"incr" "a"', '"exec"']);
    assert.match(client.ask('client list'), /flags=O /);
  });

  it('shows no passwords', () => {
    const { client, monitor, lines } = begin();
    monitor.ask('MONITOR');
    for (const line of ['acl setuser bob on >secret +@all', 'config set requirepass secret'])
      client.ask(line);
    for (const line of ['auth bob secret', 'hello 2 auth bob secret']) client.ask(line);
    assert.deepEqual(lines(), [
      '"auth" "(redacted)" "(redacted)"',
      '"hello" "2" "(redacted)" "(redacted)" "(redacted)"',
    ]);
  });

  it('shows a restricted user their own commands, while they may monitor', () => {
    const { client, monitor, lines, connect } = begin();
    const other = connect();
    client.ask('acl setuser bob on nopass +@all ~bob:*');
    for (const each of [monitor, other]) each.ask('auth bob x');
    assert.equal(monitor.ask('MONITOR'), '+OK|');
    client.ask('set secret 1');
    other.ask('set bob:a 1');
    client.ask('acl setuser bob -monitor');
    other.ask('set bob:b 1');
    assert.deepEqual(lines(), ['"set" "bob:a" "1"']);
  });

  it('cuts long lines', () => {
    const { client, monitor, lines } = begin();
    monitor.ask('MONITOR');
    client.askArgs(['set', 'a', 'x'.repeat(100_000), 'nx', 'get']);
    assert.match(
      lines()[0]!,
      /^"set" "a" "x{65526}\.\.\. \(34474 more bytes\)" "\.\.\. \(2 more arguments\)"$/,
    );
  });

  it('ends with RESET or the connection', () => {
    const { client, monitor, lines, connect, dispatcher } = begin();
    const closing = connect();
    for (const each of [monitor, closing]) each.ask('MONITOR');
    monitor.ask('RESET');
    closing.session.end();
    lines();
    client.ask('ping');
    assert.deepEqual([lines(), dispatcher.statistics.monitors.size], [[], 0]);
  });
});
