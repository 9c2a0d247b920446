/** A metadata record that the engine reports as corrupt counts as damaged, and never keeps a node from starting. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { META_PREFIX } from '../../../../src/rows/key.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

it('a node starts and serves, whichever of its metadata records is unreadable', (t) => {
  const cluster = new PumpedCluster({ partitionCount: 4 }).settled(600, 20);
  cluster.mustWrite('n1', 'k', 'v');
  cluster.advance(1000, 20);
  const { get } = ManualStorage.prototype;
  let unreadable: { readonly key: string; readonly value: Uint8Array } | undefined;
  t.mock.method(ManualStorage.prototype, 'get', function (this: ManualStorage, key: string) {
    const value = get.call(this, key);
    // Writing the record again repairs it.
    if (this === cluster.machine('n3').storage && key === unreadable?.key && value === unreadable.value)
      throw new CodedError('corrupt', 'none', 'a value is damaged');
    return value;
  });
  const keys = [...cluster.machine('n3').storage.entries.keys()].filter((key) => key.startsWith(META_PREFIX));
  assert.ok(keys.length >= 8, `${keys.length} records`);
  for (const key of keys) {
    cluster.kill('n3');
    const value = cluster.machine('n3').storage.entries.get(key);
    unreadable = value && { key, value };
    cluster.restart('n3');
    const isWhole = (): boolean =>
      cluster.node('n3').cluster.hasState && cluster.node('n3').status().past?.whole === true;
    assert.doesNotThrow(() => advanceUntil(cluster, isWhole, 10_000), JSON.stringify(key));
    assert.equal(cluster.machine('n3').started!.error, undefined, JSON.stringify(key));
    assert.equal(cluster.mustRead('n3', 'k'), 'v');
  }
});
