/** Two backups that a release makes of its own `cluster.tar.br`: a full one, and one that shares its files. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { Backups, Directories } from '../../test/released/manifest.ts';
import { Nodes } from '../../test/released/nodes.ts';
import { fixtureOf, type Release, unpack } from '../../test/released/package.ts';
import { replay } from '../../test/released/stored.ts';
import { run } from '../../test/support/process.ts';
import { pack } from './archive.ts';

export async function writeBackups(
  scratch: string,
  released: readonly string[],
  release: Release,
  cluster: Directories,
): Promise<Backups> {
  const directory = join(scratch, 'backed-up');
  unpack(release, 'cluster.tar.br', directory);
  const nodes = new Nodes(directory, cluster.nodes, cluster.settings);
  const backUp = async (): Promise<string> => {
    const seed = `127.0.0.1:${nodes.httpPort('n1')}`;
    const words = ['backup', join(directory, 'backups'), '--node', seed, '--json'];
    const { code, stdout, stderr } = await run([...released, ...words]);
    assert.equal(code, 0, stderr);
    return (JSON.parse(stdout) as { id: string }).id;
  };
  try {
    await nodes.startAll(released);
    await nodes.settled();
    const full = await backUp();
    const changes = [
      { key: 'json', value: null },
      { key: 'korean', value: 'changed after the full backup' },
      { key: 'added', value: 'after the full backup' },
    ];
    for (const { key, value } of changes) {
      if (value === null) assert.equal(await nodes.ask('n2', 'DEL', key), '(integer) 1');
      else assert.equal(await nodes.ask('n2', 'SET', key, value), 'OK');
    }
    await replay(nodes, 'n3', cluster.updates!);
    const incremental = await backUp();
    pack(fixtureOf(release, 'backups.tar.br'), directory, ['backups']);
    // The updates end by reading every collection again.
    const reads = cluster.updates!.slice(cluster.updates!.findIndex(({ words }) => words[0] === 'TYPE'));
    return { full, incremental, changes, reads };
  } finally {
    await nodes.end();
  }
}
