/**
 * Deletes and expiry across a network partition. A delete writes a tombstone, which overrides the old value on a
 * replica that missed it. The expiry time is stored with the value, so each replica expires it independently.
 *
 * `node examples/consistency/07-deletes-and-expiry.ts`
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'any:': 'PA/EL', 'set:': 'PA/EL SIBLINGS' };
const ttlMs = 2000;

await Experiment.run({ policies }, async (experiment) => {
  const type = (node: number, command: string): Promise<unknown> =>
    experiment.type(node, ...command.split(' '));

  experiment.explain('any: is PA/EL, set: is PA/EL SIBLINGS. Every key starts as "old".');
  for (const key of ['any:dead', 'any:raced', 'any:short', 'set:raced'])
    await experiment.ask(1, 'SET', key, 'old');
  await experiment.pause();
  const seen = await experiment.typeGet(1, 'set:raced');

  await experiment.partition([1, 2], [3]);
  experiment.explain('The other side still serves a deleted key.');
  await type(1, 'DEL any:dead');
  await type(1, 'GET any:dead');
  await type(3, 'GET any:dead');
  experiment.explain('A delete on one side, then a write on the other.');
  await type(1, 'DEL any:raced');
  await type(3, 'SET any:raced new');
  await experiment.type(1, 'DURE.DEL', 'set:raced', 'CONTEXT', seen);
  await experiment.type(3, 'DURE.SET', 'set:raced', 'new', 'CONTEXT', seen);
  experiment.explain(`A TTL of ${ttlMs / 1000} s on one side.`);
  await type(1, `SET any:short new PX ${ttlMs}`);

  await experiment.heal();
  experiment.explain('The tombstone reached n3.');
  for (const node of [1, 2, 3]) await type(node, 'GET any:dead');
  experiment.explain('The write survives: it is later (any:), or the delete had not seen it (set:).');
  await type(2, 'GET any:raced');
  await experiment.typeGet(2, 'set:raced');

  await delay(ttlMs);
  experiment.explain('The new value expired on every node, and the old one does not return.');
  for (const node of [1, 2, 3]) await type(node, 'GET any:short');
});
