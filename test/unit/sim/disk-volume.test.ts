/** The simulated volume: it conforms, and it is as bad as it says. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SimVolume, VOLUME_PROFILE_IDLE } from '../../../sim/disk-volume.ts';
import { Schedule } from '../../../sim/schedule.ts';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { diskConformance } from '../../conformance/disk.ts';

for (const writeLaterShare of [0, 0.5, 1]) {
  const schedule = new Schedule();
  const prng = new Prng(1);
  diskConformance(
    `simulated volume, ${writeLaterShare * 100} % of writes wait`,
    async () => {
      const volume = new SimVolume(schedule, prng.fork(), { ...VOLUME_PROFILE_IDLE, writeLaterShare });
      return { disk: volume.open(), reopen: () => volume.open(), close: async () => {} };
    },
    () => void schedule.step(Number.POSITIVE_INFINITY),
  );
}

/** What was seen over many seeds: each run tells one word. */
function seen(run: (volume: SimVolume, wait: () => void) => string): Set<string> {
  const words = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const schedule = new Schedule();
    const volume = new SimVolume(schedule, new Prng(seed), { ...VOLUME_PROFILE_IDLE, writeLaterShare: 0 });
    words.add(run(volume, () => schedule.runUntil(schedule.now + 1e9)));
  }
  return words;
}

const none = () => {};

function textOf(volume: SimVolume, name: string): string {
  const bytes = volume.files().get(name);
  return bytes === undefined ? 'gone' : byteString(bytes);
}

describe('simulated volume', () => {
  it('keeps what was synced, and any sectors of what was not', () => {
    const states = seen((volume, wait) => {
      const disk = volume.open();
      const file = disk.create('a');
      file.write(0, bytesOf('s'.repeat(512)), none);
      file.sync(none);
      disk.syncNames(none);
      wait();
      file.write(512, bytesOf('1'.repeat(512)), none);
      file.write(1024, bytesOf('2'.repeat(512)), none);
      volume.losePower();
      const text = textOf(volume, 'a');
      assert.equal(text.slice(0, 512), 's'.repeat(512));
      return [text.slice(512, 1024), text.slice(1024)]
        .map((sector) => (sector === '1'.repeat(512) || sector === '2'.repeat(512) ? 'kept' : 'lost'))
        .join();
    });
    assert.deepEqual([...states].sort(), ['kept,kept', 'kept,lost', 'lost,kept', 'lost,lost']);
  });

  it('loses or keeps names until they are synced', () => {
    const states = seen((volume, wait) => {
      const disk = volume.open();
      disk.create('old').close();
      disk.syncNames(none);
      wait();
      disk.create('new').close();
      disk.remove('old', none);
      wait();
      volume.losePower();
      return [...volume.files().keys()].sort().join();
    });
    assert.deepEqual([...states].sort(), ['', 'new', 'new,old', 'old']);
  });

  it('keeps names that were synced, whatever syncs are still under way', () => {
    const states = seen((volume, wait) => {
      const disk = volume.open();
      let isDone = false;
      disk.syncNames(none);
      disk.create('new').close();
      disk.syncNames(() => {
        isDone = true;
      });
      wait();
      assert.ok(isDone);
      // Of a process that ends: nothing may happen on the disk any more.
      disk.syncNames(none);
      volume.open().create('newer').close();
      wait();
      volume.losePower();
      return [...volume.files().keys()].sort().join();
    });
    assert.deepEqual([...states].sort(), ['new', 'new,newer']);
  });

  it('may lose after a failed sync what a later one says is there', () => {
    const states = seen((volume, wait) => {
      const disk = volume.open();
      const file = disk.create('a');
      disk.syncNames(none);
      wait();
      file.write(0, bytesOf('x'), none);
      volume.syncsFail = 1;
      const results: (string | undefined)[] = [];
      file.sync((error) => results.push(error?.code));
      wait();
      file.sync((error) => results.push(error?.code));
      wait();
      assert.deepEqual(results, ['storage-failed', undefined]);
      assert.equal(textOf(volume, 'a'), 'x');
      volume.losePower();
      return textOf(volume, 'a') === 'x' ? 'kept' : 'lost';
    });
    assert.deepEqual([...states].sort(), ['kept', 'lost']);
  });

  it('stores a part of a write that fails', () => {
    const states = seen((volume) => {
      const file = volume.open().create('a');
      volume.writesFail = 1;
      let code: string | undefined;
      file.write(0, bytesOf('12'), (error) => {
        code = error?.code;
      });
      assert.equal(code, 'storage-failed');
      return textOf(volume, 'a');
    });
    assert.deepEqual([...states].sort(), ['', '1', '12']);
  });

  it('keeps all that was done when a process is killed, and a part of what was under way', () => {
    const states = seen((volume) => {
      const file = volume.open().create('a');
      file.write(0, bytesOf('done'), none);
      volume.onStep = () => {
        volume.onStep = undefined;
        volume.crash();
      };
      file.write(4, bytesOf('12'), () => assert.fail('a process that ended hears no more'));
      return textOf(volume, 'a');
    });
    assert.deepEqual([...states].sort(), ['done', 'done1', 'done12']);
  });

  it('stores a part of what does not fit, flips bits, and cannot read broken sectors', () => {
    const volume = new SimVolume(new Schedule(), new Prng(1), { ...VOLUME_PROFILE_IDLE, writeLaterShare: 0 });
    const file = volume.open().create('a');
    volume.bytesMax = 3;
    let code: string | undefined;
    file.write(0, bytesOf('abcde'), (error) => {
      code = error?.code;
    });
    assert.equal(code, 'storage-full');
    assert.equal(textOf(volume, 'a'), 'abc');
    volume.flip('a', 8);
    const into = new Uint8Array(3);
    file.read(0, into);
    assert.equal(byteString(into), 'acc');
    volume.break('a', 2);
    assert.throws(() => file.read(0, into), { code: 'corrupt' });
  });
});
