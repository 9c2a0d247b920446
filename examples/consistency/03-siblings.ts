/**
 * Siblings: concurrent writes are all kept until a client that has read them writes a replacement. The causal
 * context, returned by a read and passed to the next write, records which values the client has seen.
 *
 * `node examples/consistency/03-siblings.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'cart:': 'PA/EL SIBLINGS' };

await Experiment.run({ policies }, async (experiment) => {
  const key = 'cart:7';
  const write = (node: number, value: string, context: string): Promise<unknown> =>
    experiment.type(node, 'DURE.SET', key, value, 'CONTEXT', context);

  experiment.explain('Two clients read the same cart, and each adds an item.');
  await experiment.type(1, 'SET', key, 'eggs');
  const byAnn = await experiment.typeGet(1, key);
  await experiment.pause();
  const byBob = await experiment.typeGet(2, key);
  await write(1, 'eggs+milk', byAnn);
  await write(2, 'eggs+tea', byBob);

  await experiment.pause();
  experiment.explain('The writes are concurrent, so both are kept. Both replace "eggs".');
  const both = await experiment.typeGet(3, key);

  experiment.explain('A client merges the siblings and writes with their context.');
  await write(3, 'eggs+milk+tea', both);
  await experiment.pause();
  await experiment.typeGet(1, key);

  experiment.explain('The same happens across a network partition.');
  const before = await experiment.typeGet(2, key);
  await experiment.partition([1, 2], [3]);
  await write(1, 'eggs+milk+tea+jam', before);
  await write(3, 'eggs+milk+tea+rice', before);
  await experiment.heal();
  const after = await experiment.typeGet(2, key);

  experiment.explain('GET returns only the newest sibling.');
  await experiment.type(2, 'GET', key);

  experiment.explain('A write without a context replaces nothing.');
  await experiment.type(2, 'SET', key, 'soap');
  await experiment.pause();
  await experiment.typeGet(2, key);

  experiment.explain('A delete removes only the values that its context covers.');
  await experiment.type(1, 'DURE.DEL', key, 'CONTEXT', after);
  await experiment.pause();
  await experiment.typeGet(3, key);
});
