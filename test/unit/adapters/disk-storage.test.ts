/**
 * What the disk storage adds to the engine: recovery from a killed process or a power loss, and the record of a data
 * loss.
 */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { SecureRandom } from '../../../src/adapters/random.ts';
import { DiskStorage } from '../../../src/adapters/storage/disk-storage.ts';
import { readLoss, writeLoss } from '../../../src/adapters/storage/loss-marker.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { Durability } from '../../../src/ports/storage.ts';

const root = mkdtempSync(join(tmpdir(), 'dure-disk-'));
after(() => rmSync(root, { recursive: true }));
let directories = 0;
const freshDirectory = (): string => join(root, `${directories++}`);

const open = (directory: string, durability: Durability = 'interval'): DiskStorage =>
  new DiskStorage(directory, { random: new SecureRandom(), log: LOG_SILENT, durability });
const write = (storage: DiskStorage, key: string): Promise<unknown> =>
  new Promise((resolve) => storage.write([{ key, value: new Uint8Array(10) }], 'interval', resolve));
const close = (storage: DiskStorage): Promise<unknown> => new Promise((resolve) => storage.close(resolve));

describe('a killed process', () => {
  for (const durability of ['interval', 'always'] as const) {
    it(`loses no acknowledged row, with durability ${durability}`, async () => {
      const directory = freshDirectory();
      const script = join(import.meta.dirname, '../../support/storage-writer.ts');
      const child = spawn(process.execPath, [script, directory, durability], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      let printed = '';
      const rowsWanted = durability === 'interval' ? 20_000 : 600;
      child.stdout.setEncoding('latin1');
      const exited = once(child, 'close');
      child.stdout.on('data', (text: string) => {
        printed += text;
        if (printed.length > rowsWanted * 5) child.kill('SIGKILL');
      });
      assert.deepEqual(await exited, [null, 'SIGKILL']);
      const acknowledged = printed.slice(0, printed.lastIndexOf('\n')).split('\n').map(Number);
      assert.ok(acknowledged.length > rowsWanted / 2);
      const storage = open(directory);
      assert.equal(storage.loss, undefined);
      for (const n of acknowledged) {
        const value = storage.get(
          String.fromCharCode((n >> 8) & 0x3f, n & 0xff) + String(n).padStart(8, '0'),
        );
        assert.equal(value?.length, 200 + (n % 1000), `row ${n}`);
        assert.ok(value.every((byte) => byte === (n & 0xff)));
      }
      await close(storage);
    });
  }
});

describe('a power loss', () => {
  /** Returns a directory as a process leaves it when it is killed while writing. `isOtherBoot` simulates a reboot. */
  async function crashedDirectory(durability: Durability, isOtherBoot: boolean): Promise<string> {
    const directory = freshDirectory();
    const storage = open(directory, durability);
    await write(storage, 'a');
    const mark = join(directory, 'machine');
    const markWhileOpen = existsSync(mark) ? readFileSync(mark, 'utf8') : '';
    await close(storage);
    if (markWhileOpen !== '')
      writeFileSync(mark, isOtherBoot ? markWhileOpen.replace(/ \S+/, ' another-boot') : markWhileOpen);
    return directory;
  }

  it('is reported as a possible data loss at every start, until the loss is recorded', async () => {
    const directory = await crashedDirectory('interval', true);
    for (let start = 0; start < 2; start++) {
      const storage = open(directory);
      assert.match(storage.loss ?? '', /machine went down/);
      assert.equal(storage.isLossCertain, false);
      // The first start ends before the loss is recorded, and leaves the current boot in the marker.
      if (start === 1) storage.lossRecorded();
      await close(storage);
    }
    const storage = open(directory);
    assert.equal(storage.loss, undefined);
    await close(storage);
  });

  it('is not reported if only the process died, if every write was synced, or after a clean close', async () => {
    for (const directory of [
      await crashedDirectory('interval', false),
      await crashedDirectory('always', true),
    ]) {
      const storage = open(directory);
      assert.equal(storage.loss, undefined);
      await close(storage);
      const mark = join(directory, 'machine');
      writeFileSync(mark, readFileSync(mark, 'utf8').replace(/ \S+/, ' another-boot'));
      const reopened = open(directory);
      assert.equal(reopened.loss, undefined);
      await close(reopened);
    }
  });
});

describe('a loss file', () => {
  it('is read with its certainty, also in the formats of earlier releases', async () => {
    const directory = freshDirectory();
    await close(open(directory));
    const losses = [
      ['all is gone\n', 'all is gone', true],
      ['possibly: the last second\n', 'the last second', false],
      ['mended: two blocks\n', 'two blocks', false],
      ['damaged: table 7\n', 'damaged: table 7', true],
    ] as const;
    for (const [text, description, isCertain] of losses) {
      writeFileSync(join(directory, 'loss'), text);
      const storage = open(directory);
      assert.deepEqual([storage.loss, storage.isLossCertain], [description, isCertain]);
      storage.lossRecorded();
      assert.equal(storage.loss, undefined);
      await close(storage);
      assert.equal(readLoss(directory), undefined);
    }
    writeLoss(directory, { isCertain: false, description: 'perhaps' });
    assert.deepEqual(readLoss(directory), { isCertain: false, description: 'perhaps' });
  });
});
