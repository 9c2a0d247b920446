/** The shared Redis port, with real processes that have no file descriptor left, or are stopped. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { it, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { loadConfig } from '../../../src/main/config/config.ts';
import type { ToSupervisor } from '../../../src/main/machine/messages.ts';
import { SharedPort } from '../../../src/main/machine/shared-port.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

const program = fileURLToPath(new URL('../../support/port-receiver.ts', import.meta.url));
const resp = await freePortBase(1);

/** Starts a process for each name, one after the other. */
async function machineOf(test: TestContext, ...names: string[]) {
  const events: string[] = [];
  const { config } = loadConfig({ values: { ports: { resp } } });
  const port = new SharedPort(config!, { write: (_level, event) => events.push(event) }, assert.ifError);
  const children: ChildProcess[] = [];
  for (const name of names) {
    const child = spawn('sh', ['-c', 'ulimit -n 128 && exec "$@"', 'sh', process.execPath, program, name], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      serialization: 'advanced',
    });
    const closed = once(child, 'close').then(() => port.onExit(child));
    test.after(() => {
      child.kill('SIGKILL');
      return closed;
    });
    child.on('message', (message: ToSupervisor) => port.onMessage(child, message));
    await once(child, 'message');
    children.push(child);
  }
  return { port, children, events };
}

async function tell(child: ChildProcess, word: 'exhaust' | 'free'): Promise<void> {
  let isDone = false;
  child.on('message', (message) => {
    isDone ||= message === word;
  });
  child.send(word);
  await until(() => isDone, word);
}

/** Opens connections at once. Returns a list that receives the greeting of each, possibly empty, when it closes. */
function burst(count: number): string[] {
  const greetings: string[] = [];
  for (let i = 0; i < count; i++) {
    let text = '';
    connect(resp, '127.0.0.1')
      .on('data', (data) => {
        text += data;
      })
      .on('error', () => {})
      .on('close', () => greetings.push(text));
  }
  return greetings;
}

async function closed(greetings: string[], count: number): Promise<string> {
  await until(() => greetings.length >= count, `${count} connections have closed`, 60_000);
  return greetings.toSorted().join('');
}

it('closes the connections that a process has no descriptor for, and serves again once it has', async (test) => {
  const { children, events } = await machineOf(test, 'a');
  await tell(children[0]!, 'exhaust');
  assert.equal(await closed(burst(20), 20), '');
  assert.deepEqual(events, Array(20).fill('connection-dropped'));
  await tell(children[0]!, 'free');
  assert.equal(await closed(burst(5), 5), 'aaaaa');
});

it('spreads a burst evenly, and gives the connections that wait for a stopped process to the other', async (test) => {
  const { port, children } = await machineOf(test, 'a', 'b');
  const stopped = children[1]!;
  assert.equal(await closed(burst(8), 8), 'aaaabbbb');
  stopped.kill('SIGSTOP');
  const greetings = burst(7);
  assert.equal(await closed(greetings, 4), 'aaaa');
  port.setResponsive(stopped, false);
  // Of its three connections, one is in transit and cannot be withdrawn.
  assert.equal(await closed(greetings, 6), 'aaaaaa');
  assert.equal(await closed(burst(4), 4), 'aaaa');
  stopped.kill('SIGCONT');
  assert.equal(await closed(greetings, 7), 'aaaaaab');
  port.setResponsive(stopped, true);
  assert.equal(await closed(burst(4), 4), 'aabb');
});
