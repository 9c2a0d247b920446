/**
 * A sloppy quorum allows stale reads despite R+W>N: fallback nodes acknowledge a write on one side of a network
 * partition while the replicas serve reads on the other. Of five nodes, three are replicas of the key.
 *
 * `node examples/consistency/04-sloppy-stale-read.ts`
 */

import { Experiment, nameOf } from '../../test/nemesis/experiment.ts';

const policies = { 'sloppy:': 'R=2 W=2 SLOPPY', 'strict:': 'R=2 W=2 STRICT' };

await Experiment.run({ nodes: 5, policies }, async (experiment) => {
  // The shared hash tag gives both keys the same replicas.
  const [sloppy, strict] = ['sloppy:{account}', 'strict:{account}'];
  const replicas = (await experiment.replicasOf(sloppy)).toSorted();
  const others = [1, 2, 3, 4, 5].filter((node) => !replicas.includes(node));
  const [near, far] = [replicas[0]!, others[0]!];

  experiment.explain(`Both keys have R=2, W=2 and replicas on ${replicas.map(nameOf).join(', ')}.`);
  await experiment.type(near, 'SET', sloppy, 'first');
  await experiment.type(near, 'SET', strict, 'first');

  await experiment.partition(replicas, others);
  experiment.explain('Sloppy: two fallback nodes acknowledge the write.');
  await experiment.type(far, 'SET', sloppy, 'second');

  experiment.explain('Two replicas answer the read, and neither has the write.');
  await experiment.type(near, 'GET', sloppy);

  experiment.explain('Strict: fallback nodes do not count, so the write is rejected.');
  await experiment.type(far, 'SET', strict, 'second');
  await experiment.type(near, 'GET', strict);

  await experiment.heal();
  experiment.explain('Hinted handoff has delivered the write.');
  await experiment.type(near, 'GET', sloppy);
  await experiment.type(near, 'GET', strict);
});
