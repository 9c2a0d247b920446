/** The set checker, on valid histories and on each kind of violation. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { checkSets, type Member } from '../../nemesis/sets.ts';

const member = (name: string, added: Member['added'], removed?: Member['removed']): Member => ({
  ...{ key: 'k', name, added },
  removed,
});

const members = [
  member('stays', 'ok'),
  member('goes', 'ok', 'ok'),
  member('refused', 'fail'),
  member('perhaps', 'unknown'),
  member('half', 'ok', 'unknown'),
  member('kept', 'ok', 'fail'),
];

function violationsOf(...nodes: readonly (readonly string[])[]): string[] {
  const seen = new Map([['k', nodes.map((names) => new Set(names))]]);
  return checkSets(members, seen).violations.map(({ guarantee }) => guarantee);
}

it('the set checker finds lost, resurrected and diverging members, and allows unknown outcomes', () => {
  const valid = ['stays', 'kept'];
  assert.deepEqual(violationsOf(valid, valid), []);
  assert.deepEqual(violationsOf([...valid, 'perhaps', 'half'], [...valid, 'perhaps', 'half']), []);
  assert.deepEqual(violationsOf(valid, ['kept']), ['a member of a set was lost']);
  assert.deepEqual(violationsOf([...valid, 'goes'], valid), [
    'a member that was removed, or never added, is there',
  ]);
  assert.deepEqual(violationsOf([...valid, 'refused'], [...valid, 'refused']), [
    'a member that was removed, or never added, is there',
  ]);
  assert.deepEqual(violationsOf([...valid, 'half'], valid), ['nodes differ over a member of a set']);
  assert.deepEqual(checkSets(members, new Map([['k', [undefined]]])).violations.length, 1);
});
