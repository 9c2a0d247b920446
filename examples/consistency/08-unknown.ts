/**
 * Unknown outcomes. If a write was sent and its acknowledgements do not arrive, the coordinator cannot know whether
 * it will take effect, and replies UNKNOWN.
 *
 * `node examples/consistency/08-unknown.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';

const policies = { 'item:': 'PC/EL LEADERLESS' };
const keys = ['item:a', 'seat:a'];

await Experiment.run({ policies }, async (experiment) => {
  const read = (node: number, key: string): Promise<unknown> => experiment.type(node, 'GET', key);

  experiment.explain('item: is PC/EL LEADERLESS, seat: has the default, PC/EC. Both keys start as "before".');
  for (const key of keys) await experiment.ask(1, 'SET', key, 'before');

  await experiment.partitionSilently([1, 2], [3]);
  experiment.explain(
    'n3 has not detected the fault yet. It sends two concurrent writes, and nobody replies.',
  );
  await experiment.typeAtOnce([3, 'SET item:a bob'], [3, 'SET seat:a bob']);

  await experiment.untilDetected([1, 2], [3]);
  experiment.explain('Now n3 has detected it, and rejects writes at once.');
  await experiment.type(3, 'SET', 'item:a', 'eve');
  for (const key of keys) await read(1, key);

  experiment.explain('A read with R=1 sees the unacknowledged write.');
  await read(3, 'item:a');

  // The link would otherwise deliver the requests that it has held back, and the leader would run the logged one.
  for (const other of [0, 1]) experiment.cluster.link(2, other).cut('reset');
  await experiment.heal();
  experiment.explain('Only the leaderless UNKNOWN write took effect. The logged one reached no majority.');
  for (const key of keys) {
    for (const node of [1, 2, 3]) await read(node, key);
  }
});
