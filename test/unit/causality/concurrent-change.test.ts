/** A change of named values removes only what its writer had seen. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import * as original from '../../../src/causality/version-set.ts';

/** Adds two values, and removes all as a writer that has seen only the first. Returns what is left. */
function survivors({ changeIn }: typeof original): string[] {
  const eventOf = (actor: number) => ({ time: actor, logical: 0, actor, counter: 1 });
  const add = (set: original.VersionSet<string>, actor: number, name: string) =>
    changeIn(set, set, eventOf(actor), () => true, [{ event: eventOf(actor), name, value: name }]);
  const seen = add({ vector: [], register: undefined, siblings: [] }, 1, 'seen');
  return changeIn(add(seen, 2, 'unseen'), seen, eventOf(3), () => false, []).siblings.map(
    ({ value }) => value,
  );
}

it('a removal keeps an element that was added concurrently', async () => {
  assert.deepEqual(survivors(original), ['unseen']);
  assert.deepEqual(
    survivors(await loadMutant('collection-removes-unseen', 'src/causality/version-set.ts')),
    [],
  );
});
