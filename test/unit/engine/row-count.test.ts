/** The estimate of the row count while memtable rows have not been looked up. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EngineWorld } from './engine-world.ts';

describe('the row count', () => {
  it('is right for new keys that are not counted yet, in each range of prefixes', () => {
    const world = new EngineWorld(3, { logBytes: 2 ** 20 });
    const engine = world.open();
    const rows = Array.from({ length: 3000 }, (_, at) => ({
      key: `\x00${at < 2900 ? '\x01' : '\x02'}${at}`,
      value: new Uint8Array(1),
    }));
    world.write(rows);
    assert.deepEqual(engine.countRows([1, 2]), { rows: 2900, isExact: false });
    assert.deepEqual(engine.countRows([2, 3]), { rows: 100, isExact: false });
    assert.deepEqual(engine.countRows([3, 4]), { rows: 0, isExact: true });
  });

  it('stays exact while counted rows are replaced, deleted and written again', () => {
    const world = new EngineWorld(3);
    const engine = world.open();
    const write = (names: readonly string[], value: Uint8Array | undefined, rows: number) => {
      world.write(names.map((name) => ({ key: `\x00\x01${name}`, value })));
      world.advance(1000);
      assert.deepEqual(engine.countRows([1, 2]), { rows, isExact: true });
    };
    write(['flushed'], new Uint8Array(1), 1);
    // These fill several WAL files, so the first row is then in the tree.
    for (let at = 0; at < 100; at++) world.write([{ key: `\x00\x02${at}`, value: new Uint8Array(1000) }]);
    write(['flushed', 'new'], new Uint8Array(1), 2);
    write(['flushed', 'new'], new Uint8Array(2), 2);
    write(['flushed'], undefined, 1);
    write(['new'], undefined, 0);
    write(['flushed', 'new'], new Uint8Array(3), 2);
  });
});
