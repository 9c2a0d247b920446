/** What is read from an encoded row equals what its decoded values show. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BYTES_EMPTY } from '../../src/base/bytes.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { kindOfName } from '../../src/rows/names.ts';
import { seriesNamedBy } from '../../src/rows/row-summary.ts';
import { rowOfVersions } from '../../src/rows/siblings.ts';

test('a head row names its series, also beside a concurrent string', () => {
  const event = { time: 1, logical: 0, actor: 1, counter: 1 };
  const seriesOf = (...names: (string | undefined)[]) => {
    const siblings = names.map((name) => ({
      event,
      ...(name !== undefined && { name }),
      value: { kind: kindOfName(name), value: BYTES_EMPTY, expireAt: 0 },
    }));
    return seriesNamedBy(rowOfVersions(rowKeyOf('k'), { vector: [event], register: undefined, siblings }));
  };
  assert.deepEqual(seriesOf('hfield'), []);
  assert.deepEqual(seriesOf('Hone', 'Htwo', 'hfield'), ['one', 'two']);
  assert.deepEqual(seriesOf(undefined, 'Hone', 'hfield'), ['one']);
});
