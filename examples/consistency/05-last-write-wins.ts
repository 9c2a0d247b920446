/**
 * What last-write-wins loses in a network partition: an acknowledged write, an increment, and the mutual exclusion
 * of a lock. Siblings and PC/EC are shown for comparison.
 *
 * `node examples/consistency/05-last-write-wins.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'lww:': 'PA/EL', 'set:': 'PA/EL SIBLINGS' };

await Experiment.run({ policies }, async (experiment) => {
  const type = (node: number, command: string): Promise<unknown> =>
    experiment.type(node, ...command.split(' '));

  experiment.explain('lww: is PA/EL, set: is PA/EL SIBLINGS, strict: has the default, PC/EC.');
  for (const prefix of ['lww', 'set', 'strict']) await type(1, `SET ${prefix}:name unknown`);
  await type(1, 'SET lww:counter 10');
  const seen = await experiment.typeGet(1, 'set:name');

  await experiment.partition([1, 2], [3]);
  experiment.explain('Both sides acknowledge every write.');
  await type(1, 'SET lww:name ann');
  await type(3, 'SET lww:name bob');
  await type(1, 'INCR lww:counter');
  await type(3, 'INCR lww:counter');
  await type(1, 'SET lww:lock ann NX');
  await type(3, 'SET lww:lock bob NX');
  experiment.explain('The same writes with siblings, and under PC/EC.');
  await experiment.type(1, 'DURE.SET', 'set:name', 'ann', 'CONTEXT', seen);
  await experiment.type(3, 'DURE.SET', 'set:name', 'bob', 'CONTEXT', seen);
  await type(1, 'SET strict:name ann');
  await type(3, 'SET strict:name bob');

  await experiment.heal();
  experiment.explain('One name and one increment are lost, and both clients acquired the lock.');
  await type(1, 'GET lww:name');
  await type(1, 'GET lww:counter');
  await type(1, 'GET lww:lock');
  experiment.explain('Siblings kept both names. PC/EC accepted only one.');
  await experiment.typeGet(1, 'set:name');
  await type(1, 'GET strict:name');
});
