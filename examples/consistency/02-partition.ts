/**
 * CAP: in a network partition, a side that cannot reach a quorum must either answer and diverge, or reject the
 * request. The key's policy decides: PA answers, PC rejects. No rule matches `seat:`, so it has the default, PC/EC.
 *
 * `node examples/consistency/02-partition.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'cache:': 'PA/EL', 'item:': 'PC/EL' };

await Experiment.run({ policies }, async (experiment) => {
  const write = (node: number, key: string, value: string): Promise<unknown> =>
    experiment.type(node, 'SET', key, value);
  const read = (node: number, key: string): Promise<unknown> => experiment.type(node, 'GET', key);

  const keys = ['seat:a', 'item:a', 'cache:a'];
  experiment.explain('Every key starts as "before".');
  for (const key of keys) await experiment.ask(1, 'SET', key, 'before');

  await experiment.partition([1, 2], [3]);
  experiment.explain(
    'PC/EC, the default: the majority side continues, and the minority side rejects requests.',
  );
  await write(1, 'seat:a', 'ann');
  await read(2, 'seat:a');
  await write(3, 'seat:a', 'bob');
  await read(3, 'seat:a');

  experiment.explain('PC/EL: writes need a majority, but the minority side serves stale reads.');
  await write(1, 'item:a', 'price=2');
  await write(3, 'item:a', 'price=3');
  await read(3, 'item:a');

  experiment.explain('PA/EL: both sides accept writes and diverge.');
  await write(1, 'cache:a', 'left');
  await write(3, 'cache:a', 'right');
  await read(1, 'cache:a');
  await read(3, 'cache:a');

  await experiment.heal();
  experiment.explain('Rejected writes never appear. For cache:a, the later write won.');
  for (const key of keys) await read(3, key);
});
