/**
 * Siblings: concurrent writes are all kept until a client that has read them writes a replacement. The causal
 * context, returned by a read and passed to the next write, records which values the client has seen.
 *
 * `npx node examples/consistency/03-siblings.ts`
 */

import { Lab } from '../../test/nemesis/lab.ts';

const policies = { 'cart:': 'PA/EL SIBLINGS' };

await Lab.run({ policies }, async (lab) => {
  const key = 'cart:7';
  const write = (node: number, value: string, context: string): Promise<unknown> =>
    lab.type(node, 'DURE.SET', key, value, 'CONTEXT', context);

  lab.say('Two clients read the same cart, and each adds an item.');
  await lab.type(1, 'SET', key, 'eggs');
  const byAnn = await lab.typeGet(1, key);
  await lab.quiet();
  const byBob = await lab.typeGet(2, key);
  await write(1, 'eggs+milk', byAnn);
  await write(2, 'eggs+tea', byBob);

  await lab.quiet();
  lab.say('The writes are concurrent, so both are kept. Both replace "eggs".');
  const both = await lab.typeGet(3, key);

  lab.say('A client merges the siblings and writes with their context.');
  await write(3, 'eggs+milk+tea', both);
  await lab.quiet();
  await lab.typeGet(1, key);

  lab.say('The same happens across a network partition.');
  const before = await lab.typeGet(2, key);
  await lab.cut([1, 2], [3]);
  await write(1, 'eggs+milk+tea+jam', before);
  await write(3, 'eggs+milk+tea+rice', before);
  await lab.heal();
  const after = await lab.typeGet(2, key);

  lab.say('GET returns only the newest sibling.');
  await lab.type(2, 'GET', key);

  lab.say('A write without a context replaces nothing.');
  await lab.type(2, 'SET', key, 'soap');
  await lab.quiet();
  await lab.typeGet(2, key);

  lab.say('A delete removes only the values that its context covers.');
  await lab.type(1, 'DURE.DEL', key, 'CONTEXT', after);
  await lab.quiet();
  await lab.typeGet(3, key);
});
