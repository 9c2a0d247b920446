/** An upgrade of four nodes of 0.3.0, with writes that only their journals hold, while one member is missing. */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { readManifest } from './manifest.ts';
import type { Nodes } from './nodes.ts';
import { installReleased, THIRD_RELEASE, unpack } from './package.ts';
import { readUnapplied, replay, temporaryNodes } from './stored.ts';

const stored = readManifest(THIRD_RELEASE).journal!;
const present = ['n2', 'n3', 'n4'];

function testProcedure(title: string, procedure: (nodes: Nodes, directory: string) => Promise<void>): void {
  describe(title, () => {
    const { directory, nodes } = temporaryNodes(stored);
    it('loses no acknowledged write', async () => {
      unpack(THIRD_RELEASE, 'journal.tar.br', directory);
      await nodes.choosePorts();
      await nodes.start(present, DURE);
      for (const name of present) await nodes.waitsFor(name, 'n1');
      await procedure(nodes, directory);
      await nodes.settled();
      for (const name of nodes.terminals.keys()) await replay(nodes, name, stored.journaled);
      await replay(nodes, 'n2', stored.updates);
    });
  });
}

async function remove(nodes: Nodes, ...words: readonly string[]): Promise<void> {
  const address = `127.0.0.1:${nodes.httpPort('n2')}`;
  const { code, stdout, stderr } = await run([
    ...DURE,
    'node',
    'remove',
    ...words,
    '--yes',
    '--node',
    address,
  ]);
  assert.equal(code, 0, stdout + stderr);
}

testProcedure('removing a member that is gone for good', (nodes) => remove(nodes, 'n1'));

describe('removing a majority by force', () => {
  const { directory, nodes } = temporaryNodes(stored);
  it('lets the survivors serve', async () => {
    unpack(THIRD_RELEASE, 'journal.tar.br', directory);
    await nodes.choosePorts();
    await nodes.start(['n2', 'n3'], DURE);
    await nodes.waitsFor('n2', 'n1, n4');
    await remove(nodes, 'n1', 'n4', '--force');
    await nodes.settled();
    for (let i = 0; i < 20; i++) assert.equal(await nodes.ask('n3', 'INCR', `new:${i}`), '(integer) 1');
  });
});

testProcedure('starting a member with an empty disk', async (nodes) => {
  rmSync(nodes.dataOf('n1'), { recursive: true });
  await nodes.start(['n1'], DURE);
  await readUnapplied(nodes, 'n1', stored.journaled);
});

testProcedure('going back to the release', async (nodes, directory) => {
  await nodes.restartAll(installReleased(THIRD_RELEASE, join(directory, 'program')).command);
  for (const { stdout } of nodes.processes.values()) assert.doesNotMatch(stdout, /-damaged|quarantined/);
});
