/** What a node's disk engine adds to the engine: processes that are killed, machines that went down, losses that were noted. */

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

describe('a process that is killed', () => {
  for (const durability of ['interval', 'always'] as const) {
    it(`takes no acknowledged row along, ${durability}`, async () => {
      const directory = freshDirectory();
      const script = join(import.meta.dirname, '../../support/storage-writer.ts');
      const child = spawn(process.execPath, [script, directory, durability], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      let printed = '';
      const enough = durability === 'interval' ? 20_000 : 600;
      child.stdout.setEncoding('latin1');
      const exited = once(child, 'close');
      child.stdout.on('data', (text: string) => {
        printed += text;
        if (printed.length > enough * 5) child.kill('SIGKILL');
      });
      assert.deepEqual(await exited, [null, 'SIGKILL']);
      const acknowledged = printed.slice(0, printed.lastIndexOf('\n')).split('\n').map(Number);
      assert.ok(acknowledged.length > enough / 2);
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

describe('a machine that went down', () => {
  /** What a process leaves that is killed while it writes; and the machine then starts anew. */
  async function cutOff(durability: Durability, isOtherBoot: boolean): Promise<string> {
    const directory = freshDirectory();
    const storage = open(directory, durability);
    await write(storage, 'a');
    const mark = join(directory, 'machine');
    const atWork = existsSync(mark) ? readFileSync(mark, 'utf8') : '';
    await close(storage);
    if (atWork !== '') writeFileSync(mark, isOtherBoot ? atWork.replace(/ \S+/, ' another-boot') : atWork);
    return directory;
  }

  it('may have taken the last commits along, which is told until it is noted', async () => {
    const directory = await cutOff('interval', true);
    for (let start = 0; start < 2; start++) {
      const storage = open(directory);
      assert.match(storage.loss ?? '', /machine went down/);
      assert.equal(storage.isLossCertain, false);
      // Killed again before anybody took note of it: the mark says another boot by now.
      if (start === 1) storage.lossRecorded();
      await close(storage);
    }
    const storage = open(directory);
    assert.equal(storage.loss, undefined);
    await close(storage);
  });

  it('took nothing along if only the process died, if all was synced, or if it was closed', async () => {
    for (const directory of [await cutOff('interval', false), await cutOff('always', true)]) {
      const storage = open(directory);
      assert.equal(storage.loss, undefined);
      await close(storage);
      const mark = join(directory, 'machine');
      writeFileSync(mark, readFileSync(mark, 'utf8').replace(/ \S+/, ' another-boot'));
      const again = open(directory);
      assert.equal(again.loss, undefined);
      await close(again);
    }
  });
});

describe('a loss that somebody else wrote down', () => {
  it('is told with what kind it is, also as earlier releases wrote it', async () => {
    const directory = freshDirectory();
    await close(open(directory));
    const losses = [
      ['all is gone\n', 'all is gone', true],
      ['possibly: the last second\n', 'the last second', false],
      ['mended: two blocks\n', 'two blocks', false],
      ['damaged: table 7\n', 'damaged: table 7', true],
    ] as const;
    for (const [text, words, isCertain] of losses) {
      writeFileSync(join(directory, 'loss'), text);
      const storage = open(directory);
      assert.deepEqual([storage.loss, storage.isLossCertain], [words, isCertain]);
      storage.lossRecorded();
      assert.equal(storage.loss, undefined);
      await close(storage);
      assert.equal(readLoss(directory), undefined);
    }
    writeLoss(directory, { isCertain: false, description: 'perhaps' });
    assert.deepEqual(readLoss(directory), { isCertain: false, description: 'perhaps' });
  });
});
