/** The simulated volume passes the conformance suite, and produces every fault that it is meant to. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SimVolume, VOLUME_PROFILE_IDLE } from '../../../sim/world/disk-volume.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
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

/** Runs a scenario with 200 seeds, and returns the set of its outcomes. */
function outcomesOf(run: (volume: SimVolume, wait: () => void) => string): Set<string> {
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const schedule = new Schedule();
    const volume = new SimVolume(schedule, new Prng(seed), { ...VOLUME_PROFILE_IDLE, writeLaterShare: 0 });
    outcomes.add(run(volume, () => schedule.runUntil(schedule.now + 1e9)));
  }
  return outcomes;
}

const none = () => {};

function textOf(volume: SimVolume, name: string): string {
  const bytes = volume.files().get(name);
  return bytes === undefined ? 'gone' : byteString(bytes);
}

describe('simulated volume', () => {
  it('keeps synced data after a power loss, and any subset of the unsynced sectors', () => {
    const states = outcomesOf((volume, wait) => {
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

  it('may keep or lose unsynced directory changes after a power loss', () => {
    const states = outcomesOf((volume, wait) => {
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

  it('keeps synced directory entries even while other syncs are in flight', () => {
    const states = outcomesOf((volume, wait) => {
      const disk = volume.open();
      let isDone = false;
      disk.syncNames(none);
      disk.create('new').close();
      disk.syncNames(() => {
        isDone = true;
      });
      wait();
      assert.ok(isDone);
      // This sync belongs to a process that ends, so it must have no later effect on the disk.
      disk.syncNames(none);
      volume.open().create('newer').close();
      wait();
      volume.losePower();
      return [...volume.files().keys()].sort().join();
    });
    assert.deepEqual([...states].sort(), ['new', 'new,newer']);
  });

  it('may lose data after a failed sync, even though a later sync succeeds', () => {
    const states = outcomesOf((volume, wait) => {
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

  it('may store any prefix of a failed write', () => {
    const states = outcomesOf((volume) => {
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

  it('keeps completed writes when a process is killed, and any prefix of the write in flight', () => {
    const states = outcomesOf((volume) => {
      const file = volume.open().create('a');
      file.write(0, bytesOf('done'), none);
      volume.onStep = () => {
        volume.onStep = undefined;
        volume.crash();
      };
      file.write(4, bytesOf('12'), () => assert.fail('a killed process gets no callback'));
      return textOf(volume, 'a');
    });
    assert.deepEqual([...states].sort(), ['done', 'done1', 'done12']);
  });

  it('stores a prefix when it is full, flips bits, and fails reads of bad sectors', () => {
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
