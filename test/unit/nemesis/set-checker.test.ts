/** Histories of sets that are right, and each way in which one may be wrong. */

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

function brokenBy(...nodes: readonly (readonly string[])[]): string[] {
  const seen = new Map([['k', nodes.map((names) => new Set(names))]]);
  return checkSets(members, seen).violations.map(({ guarantee }) => guarantee);
}

it('knows of each member what must be', () => {
  const right = ['stays', 'kept'];
  assert.deepEqual(brokenBy(right, right), []);
  assert.deepEqual(brokenBy([...right, 'perhaps', 'half'], [...right, 'perhaps', 'half']), []);
  assert.deepEqual(brokenBy(right, ['kept']), ['a member of a set was lost']);
  assert.deepEqual(brokenBy([...right, 'goes'], right), [
    'a member that was removed, or never added, is there',
  ]);
  assert.deepEqual(brokenBy([...right, 'refused'], [...right, 'refused']), [
    'a member that was removed, or never added, is there',
  ]);
  assert.deepEqual(brokenBy([...right, 'half'], right), ['nodes differ over a member of a set']);
  assert.deepEqual(checkSets(members, new Map([['k', [undefined]]])).violations.length, 1);
});
