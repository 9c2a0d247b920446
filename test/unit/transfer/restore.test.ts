/** The parts of `dure restore` that need no cluster. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { KeyPiece } from '../../../src/rdb/items.ts';
import { selectedKeys } from '../../../src/transfer/restore/backup-keys.ts';
import { planUsers } from '../../../src/transfer/restore/metadata-plan.ts';

describe('selectedKeys', () => {
  it('opens the next file early, and reports its failure only after the current file', async () => {
    const events: string[] = [];
    async function* readFile(index: number): AsyncGenerator<KeyPiece[]> {
      events.push(`open ${index}`);
      if (index === 1) throw new Error('damaged');
      for (const key of ['a', 'b']) yield [{ key, database: 0, isLast: true } as KeyPiece];
    }
    await assert.rejects(async () => {
      const all = { database: undefined, prefix: '' };
      for await (const { pieces, share } of selectedKeys({ keys: 4, fileCount: 3, readFile }, all)) {
        events.push(`${pieces[0]!.key} ${share}`);
        await nextIteration();
      }
    }, /damaged/);
    assert.deepEqual(events.slice(0, 4), ['open 0', 'open 1', 'a 0.25', 'b 0.5']);
  });
});

describe('planUsers', () => {
  /** Returns what `--replace` does to the default user. */
  function changeOfDefault(saved: string, present: string): string {
    const [item] = planUsers(
      [{ name: 'default', rules: [saved] }],
      [{ name: 'default', rules: [present] }],
      '',
    );
    if (item!.target === 'equal') return 'nothing';
    assert.ok('command' in item!.change);
    return item!.change.command
      .slice(3)
      .map((rule) => Buffer.from(rule as Uint8Array).toString())
      .join(' ');
  }

  it('never removes or replaces the password of the default user', () => {
    assert.equal(changeOfDefault('on nopass +@all', 'on #new +@all'), 'nothing');
    assert.equal(changeOfDefault('on #old +@all', 'on #new +@all'), 'nothing');
    assert.equal(
      changeOfDefault('off #old +get', 'on #new +@all'),
      'clearselectors resetkeys resetchannels -@all off +get',
    );
  });

  it('gives a default user without a password that of the backup', () => {
    assert.equal(changeOfDefault('on #old +@all', 'on nopass +@all'), 'reset on #old +@all');
  });

  it('does not merge the conflicting rules of a user, which would grant more than either', () => {
    const [item] = planUsers([{ name: 'shop', rules: ['on +get', 'on +set'] }], [], '');
    assert.ok('problem' in item!.change);
  });
});
