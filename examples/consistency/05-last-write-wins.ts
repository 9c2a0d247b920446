/**
 * What last-write-wins loses in a network partition: an acknowledged write, an increment, and the mutual exclusion
 * of a lock.
 *
 * `node examples/consistency/05-last-write-wins.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'lww:': 'PA/EL' };

await Experiment.run({ policies }, async (experiment) => {
  const type = (node: number, command: string): Promise<unknown> =>
    experiment.type(node, ...command.split(' '));

  experiment.explain('lww: is PA/EL.');
  await type(1, 'SET lww:counter 10');

  await experiment.partition([1, 2], [3]);
  experiment.explain('Both sides acknowledge every write.');
  await type(1, 'SET lww:name ann');
  await type(3, 'SET lww:name bob');
  await type(1, 'INCR lww:counter');
  await type(3, 'INCR lww:counter');
  await type(1, 'SET lww:lock ann NX');
  await type(3, 'SET lww:lock bob NX');

  await experiment.heal();
  experiment.explain('One name and one increment are lost, and both clients acquired the lock.');
  await type(1, 'GET lww:name');
  await type(1, 'GET lww:counter');
  await type(1, 'GET lww:lock');
});
