/** The log raises one alarm for each cause: it counts repetitions, and lets other causes through. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DEDUPLICATION_WINDOW_MS, DeduplicatingLog } from '../../../src/adapters/deduplicating-log.ts';
import type { LogFields, LogLevel } from '../../../src/ports/log.ts';

class LogFixture {
  now = 1000;
  readonly lines: string[] = [];
  readonly log: DeduplicatingLog = new DeduplicatingLog(
    {
      write: (level: LogLevel, event: string, fields: LogFields = {}): void => {
        const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
        this.lines.push([level, event, ...pairs].join(' '));
      },
      flush: (): void => void this.lines.push('flushed'),
    },
    { monotonic: () => this.now },
  );
}

describe('alarm deduplication', () => {
  it('five alarms about one corrupted table become one, and warnings that refer to it', () => {
    const { log, lines } = new LogFixture();
    log.write('alarm', 'storage-failed', { error: 'table 5' });
    log.write('alarm', 'storage-failed', { message: 'storage has failed' });
    log.write('alarm', 'storage-quarantined', { keptIn: 'damaged-1' });
    log.write('alarm', 'storage-loss-found');
    log.write('alarm', 'disk-lost-rows', { generation: 1 });
    log.flush();
    assert.deepEqual(lines, [
      'alarm storage-failed error=table 5',
      'warn storage-quarantined keptIn=damaged-1 follows=storage-failed',
      'warn storage-loss-found follows=storage-failed',
      'warn disk-lost-rows generation=1 follows=storage-failed',
      'warn alarm-repeated alarm=storage-failed times=1 of=storage',
      'flushed',
    ]);
  });

  it('repetitions are counted and reported after the window, and the next one is an alarm again', () => {
    const fixture = new LogFixture();
    for (let i = 0; i < 1000; i++) fixture.log.write('alarm', 'row-refused-clock', { peer: 'n2' });
    fixture.now += DEDUPLICATION_WINDOW_MS - 1;
    fixture.log.write('alarm', 'row-refused-clock', { peer: 'n2' });
    fixture.log.write('info', 'peer-up');
    fixture.now += 1;
    fixture.log.write('info', 'peer-up');
    fixture.log.write('alarm', 'row-refused-clock', { peer: 'n2' });
    assert.deepEqual(fixture.lines, [
      'alarm row-refused-clock peer=n2',
      'info peer-up',
      'warn alarm-repeated alarm=row-refused-clock times=1000 of=row-refused-clock n2',
      'info peer-up',
      'alarm row-refused-clock peer=n2',
    ]);
  });

  it('alarms with another event, peer, target or key prefix are not deduplicated', () => {
    const { log, lines } = new LogFixture();
    log.write('alarm', 'row-damaged');
    log.write('alarm', 'storage-failed');
    for (const peer of ['n2', 'n3']) log.write('alarm', 'row-refused-clock', { peer });
    for (const target of ['n2', 'n3']) log.write('alarm', 'hint-damaged', { target });
    for (const prefix of ['cart:', 'list:']) log.write('alarm', 'siblings-full', { prefix });
    assert.equal(lines.length, 8);
    assert.ok(lines.every((line) => line.startsWith('alarm ')));
  });

  it('the number of tracked causes is limited, and further causes are not deduplicated', () => {
    const { log, lines } = new LogFixture();
    for (let i = 0; i < 300; i++) log.write('alarm', 'hint-damaged', { target: `n${i}` });
    for (let i = 0; i < 300; i++) log.write('alarm', 'hint-damaged', { target: `n${i}` });
    assert.equal(lines.length, 300 + 44);
  });
});
