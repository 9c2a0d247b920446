/** The files of `dure dev`: recovery from corruption, permissions, and the detection of departed members. */

import assert from 'node:assert/strict';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import {
  type ClusterFile,
  dataOf,
  departedFrom,
  ignoreFolder,
  nodeOf,
  readClusterFile,
  writeClusterFile,
  writeNodeFile,
} from '../../../src/main/dev/files.ts';
import { earlierSpecs, nodeSpecOf, portOf, writeNodeConfig } from '../../../src/main/dev/node-specs.ts';
import { claimRestartRequest, finishRestartRequest } from '../../../src/main/dev/restart.ts';

describe('the files of dure dev', () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-files-'));
  after(() => rmSync(root, { recursive: true }));
  let folders = 0;

  /** Writes a cluster of three bootstrap nodes and one that joined, at port 7001. */
  function cluster(): { directory: string; file: ClusterFile } {
    const directory = join(root, String(folders++));
    const specs = [1, 2, 3, 4].map((number) => nodeSpecOf(number, 7001, number === 4));
    const nodes = specs.map((spec) => {
      return { ...nodeOf(spec, writeNodeConfig(directory, spec, specs, {}), []), pid: 0 };
    });
    writeClusterFile(directory, { nodes });
    return { directory, file: readClusterFile(directory)! };
  }

  /** Writes the members file of a node. */
  function writeMembersFile(directory: string, id: string, epoch: number, numbers: readonly number[]): void {
    const members = numbers.map((number) => ({ id: `n${number}`, http: `127.0.0.1:${9000 + number}` }));
    mkdirSync(dataOf(directory, id), { recursive: true });
    const file = { format: 1, epoch, replicas: 3, members };
    writeFileSync(join(dataOf(directory, id), 'members.json'), JSON.stringify(file));
  }

  it('recover a corrupt or missing cluster.json from the directories of the nodes', () => {
    const { directory, file } = cluster();
    const path = join(directory, 'cluster.json');
    const intact = readFileSync(path, 'utf8');
    for (const damaged of ['', intact.slice(0, 99), '\0'.repeat(intact.length), 'null', '{"nodes":[null]}']) {
      writeFileSync(path, damaged);
      assert.deepEqual(readClusterFile(directory), file);
    }
    rmSync(path);
    assert.deepEqual(readClusterFile(directory), file);
    // First one configuration is left, then none, and then only a members file.
    for (const id of ['n1', 'n2', 'n4']) writeFileSync(join(directory, id, 'node.yaml'), '\0\0\0');
    const specs = earlierSpecs(readClusterFile(directory)!, 7001);
    assert.deepEqual(specs.slice(0, 3), earlierSpecs(file, 7001).slice(0, 3));
    assert.equal(portOf(readClusterFile(directory)!), 7001);
    writeFileSync(join(directory, 'n3', 'node.yaml'), '');
    assert.equal(portOf(readClusterFile(directory)!), undefined);
    writeMembersFile(directory, 'n2', 4, [1, 2, 3, 4]);
    assert.equal(portOf(readClusterFile(directory)!), 7001);
  });

  it('report a corrupt cluster.json without node directories, with the remedy', () => {
    const directory = join(root, 'lonely');
    assert.equal(readClusterFile(directory), undefined);
    mkdirSync(directory);
    writeFileSync(join(directory, 'cluster.json'), '');
    assert.throws(() => readClusterFile(directory), /cluster\.json is corrupt.*delete it/);
  });

  it('identify removed nodes, but not nodes that have yet to join', () => {
    const { directory } = cluster();
    const departed = () => [...departedFrom(directory, ['n1', 'n2', 'n3', 'n4'])];
    assert.deepEqual(departed(), []);
    for (const id of ['n1', 'n2', 'n3']) writeMembersFile(directory, id, 1, [1, 2, 3]);
    assert.deepEqual(departed(), []);
    writeMembersFile(directory, 'n2', 5, [1, 2]);
    assert.deepEqual(departed(), ['n3']);
  });

  it('are kept out of version control, unless the folder has other content', () => {
    const { directory } = cluster();
    const ignore = join(directory, '.gitignore');
    ignoreFolder(directory);
    assert.equal(readFileSync(ignore, 'utf8'), '*\n');
    writeFileSync(ignore, 'mine');
    ignoreFolder(directory);
    assert.equal(readFileSync(ignore, 'utf8'), 'mine');
    rmSync(ignore);
    writeFileSync(join(directory, 'package.json'), '{}');
    ignoreFolder(directory);
    assert.equal(existsSync(ignore), false);
  });

  it('make a configuration private, because it may hold a password', () => {
    const { directory } = cluster();
    const path = join(directory, 'n1', 'node.yaml');
    chmodSync(path, 0o644);
    assert.equal(writeNodeFile(directory, 'n1', [], { password: 'sesame' }), path);
    assert.equal(statSync(path).mode & 0o777, 0o600);
  });

  it('let a restart request be claimed once', () => {
    const { directory } = cluster();
    assert.equal(claimRestartRequest(directory, 'n1'), false);
    writeFileSync(join(directory, 'n1', 'restart'), '');
    assert.equal(claimRestartRequest(directory, 'n1'), true);
    assert.equal(claimRestartRequest(directory, 'n1'), false);
    assert.ok(existsSync(join(directory, 'n1', 'restarting')), 'the requester keeps waiting');
    finishRestartRequest(directory, 'n1');
    assert.equal(existsSync(join(directory, 'n1', 'restarting')), false);
  });
});
