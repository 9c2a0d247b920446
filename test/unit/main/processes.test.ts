/** The setting `processes`: what is refused, what is divided, and which processes a machine runs. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { formatProblems, loadConfig } from '../../../src/main/config/config.ts';
import { processesToRun } from '../../../src/main/machine/supervisor.ts';

const MiB = 1024 * 1024;

const problemsOf = (values: Record<string, unknown>): string =>
  formatProblems(loadConfig({ values }).problems);

it('refuses processes that would have no ports', () => {
  assert.match(problemsOf({ processes: 2, ports: { http: 0 } }), /need a peer port and an HTTP port/);
  assert.match(
    problemsOf({ processes: 2, ports: { resp: 63_530 } }),
    /process 2 needs port 65550, which does not/,
  );
  const members = [6371, 6391].map((port, at) => {
    return { id: `n${at + 1}`, respPort: port, peerPort: port + 1000, httpPort: port + 2000 };
  });
  assert.match(problemsOf({ processes: 2, members }), /process 2 needs port 6391, which belongs to n2/);
});

it('divides the budget and the sizes that are set, among all processes that run', () => {
  const values = { processes: 2, limits: { memoryBudgetBytes: '1GiB' }, storage: { cacheBytes: '200MiB' } };
  const sizesOf = (running?: number): number[] => {
    const { memoryBudgetBytes, storage } = loadConfig({ values }, running ? () => running : undefined)
      .config!;
    return [memoryBudgetBytes / MiB, storage.cacheBytes / MiB, storage.hotBytesMax / MiB];
  };
  assert.deepEqual(sizesOf(), [512, 100, 19]);
  assert.deepEqual(sizesOf(4), [256, 50, 10]);
});

it('warns of too little memory for each process, which auto avoids', () => {
  const limits = { memoryBudgetBytes: '768MiB' };
  assert.match(
    loadConfig({ values: { processes: 2, limits } }).warnings.join(),
    /each of 2 processes has only 384/,
  );
  assert.equal(loadConfig({ values: { processes: 'auto', limits } }).config?.processes, 1);
});

it('also runs a process that has a directory, or that the members file lists', (test) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'dure-test-'));
  test.after(() => rmSync(dataDir, { recursive: true }));
  for (const name of ['process-5', 'process-6-removed-1']) mkdirSync(join(dataDir, name));
  const members = ['n1', 'n1~3', 'n2~4'].map((id) => ({ id, http: '' }));
  writeFileSync(join(dataDir, 'members.json'), JSON.stringify({ format: 1, epoch: 9, replicas: 1, members }));
  assert.deepEqual(processesToRun(loadConfig({ values: { processes: 2, dataDir } }).config!), [1, 2, 3, 5]);
});
