/** A full cache of 0.2.0, whose nodes evict rows by themselves, upgraded with its settings. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { Nodes } from './nodes.ts';
import { installReleased, SECOND_RELEASE } from './package.ts';

const names = ['n1', 'n2', 'n3'];
const bytesMax = 1024 * 1024;
const keysPerStep = 1500;

it('an evicting cluster of 0.2.0 keeps its limit after an upgrade', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-upgrade-cache-'));
  const installed = installReleased(SECOND_RELEASE, join(directory, 'program'));
  const nodes = new Nodes(directory, names, {
    partitions: 16,
    storage: { engine: 'memory', memoryBytesMax: bytesMax, evictionPolicy: 'lru' },
    limits: { requestTimeoutMs: '10s', silenceMaxMs: '10s' },
  });
  t.after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  /** Writes more than the limit through all nodes. New keys must be readable, and deleted ones stay absent. */
  async function overfill(step: string): Promise<void> {
    for (let at = 0; at < keysPerStep; at++) {
      const [key, value] = [`${step}:${at}`, `${at}`.padEnd(1000)];
      const [writer, reader] = [names[at % 3]!, names[(at + 1) % 3]!];
      assert.equal(await nodes.ask(writer, 'SET', key, value), 'OK', key);
      if (at % 10 !== 0) continue;
      assert.equal(await nodes.ask(reader, 'GET', key), value, key);
      assert.equal(await nodes.ask(reader, 'DEL', key), '(integer) 1', key);
      assert.equal(await nodes.ask(writer, 'EXISTS', key), '(integer) 0', key);
    }
  }

  await nodes.startAll(installed.command);
  await nodes.settled();
  await overfill('released');
  await nodes.restartAll(DURE);
  await nodes.settled();
  await overfill('upgraded');
  for (const name of names) {
    const isWithinLimit = async (): Promise<boolean> => {
      const { bytes } = (await nodes.status(name)).storage.limit!;
      return bytes <= bytesMax && bytes > bytesMax / 2;
    };
    await until(isWithinLimit, `${name} is within its limit`);
  }
});
