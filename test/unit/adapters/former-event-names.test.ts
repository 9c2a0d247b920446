/** Renamed log events are also written under the names they had in release 0.2.0. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DeduplicatingLog } from '../../../src/adapters/deduplicating-log.ts';
import { FORMER_EVENT_NAMES, withFormerEventNames } from '../../../src/adapters/former-event-names.ts';

function recorded() {
  const lines: unknown[] = [];
  const log = withFormerEventNames({
    write: (level, event, fields) => void lines.push([level, event, fields]),
    flush: () => void lines.push('flushed'),
  });
  return { log, lines };
}

describe('former event names', () => {
  it('writes a renamed event under both names, and any other event once', () => {
    const { log, lines } = recorded();
    log.write('info', 'rebuild-completed', { rows: 7 });
    log.write('info', 'node-ready', {});
    assert.deepEqual(lines, [
      ['info', 'rebuild-completed', { rows: 7 }],
      ['info', 'disk-whole', { rows: 7, deprecatedBy: 'rebuild-completed' }],
      ['info', 'node-ready', {}],
    ]);
  });

  it('raises a repeated alarm once under each name, and counts the repetitions once', () => {
    const { log, lines } = recorded();
    const deduplicated = new DeduplicatingLog(log, { monotonic: () => 0 });
    const alarm = 'topology-change-stalled';
    for (let i = 0; i < 3; i++) deduplicated.write('alarm', alarm, { epoch: 4 });
    deduplicated.flush();
    assert.deepEqual(lines, [
      ['alarm', alarm, { epoch: 4 }],
      ['alarm', 'page-not-turned', { epoch: 4, deprecatedBy: alarm }],
      ['warn', 'alarm-repeated', { alarm, times: 2, of: alarm }],
      'flushed',
    ]);
  });

  it('uses no name twice', () => {
    assert.equal(new Set([...FORMER_EVENT_NAMES].flat()).size, 2 * FORMER_EVENT_NAMES.size);
  });
});
