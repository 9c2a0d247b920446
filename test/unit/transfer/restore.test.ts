/** The parts of `dure restore` that need no cluster. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { KeyPiece } from '../../../src/rdb/items.ts';
import { selectedKeys } from '../../../src/transfer/restore/backup-keys.ts';

describe('selectedKeys', () => {
  it('opens the next file early, and reports its failure only after the current file', async () => {
    const events: string[] = [];
    async function* readFile(index: number): AsyncGenerator<KeyPiece[]> {
      events.push(`open ${index}`);
      if (index === 1) throw new Error('damaged');
      for (const key of ['a', 'b']) yield [{ key, database: 0, isLast: true } as KeyPiece];
    }
    await assert.rejects(async () => {
      const all = { database: undefined, prefixes: [] };
      for await (const { pieces, share } of selectedKeys({ keys: 4, fileCount: 3, readFile }, all)) {
        events.push(`${pieces[0]!.key} ${share}`);
        await nextIteration();
      }
    }, /damaged/);
    assert.deepEqual(events.slice(0, 4), ['open 0', 'open 1', 'a 0.25', 'b 0.5']);
  });
});
