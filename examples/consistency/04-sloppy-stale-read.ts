/**
 * A sloppy quorum allows stale reads despite R+W>N: fallback nodes acknowledge a write on one side of a network
 * partition while the replicas serve reads on the other. Of five nodes, three are replicas of the key.
 *
 * `npx node examples/consistency/04-sloppy-stale-read.ts`
 */

import { Lab, nameOf } from '../../test/nemesis/lab.ts';

const policies = { 'sloppy:': 'R=2 W=2 SLOPPY', 'strict:': 'R=2 W=2 STRICT' };

await Lab.run({ nodes: 5, policies }, async (lab) => {
  // The shared hash tag gives both keys the same replicas.
  const [sloppy, strict] = ['sloppy:{account}', 'strict:{account}'];
  const replicas = (await lab.replicasOf(sloppy)).toSorted();
  const others = [1, 2, 3, 4, 5].filter((node) => !replicas.includes(node));
  const [near, far] = [replicas[0]!, others[0]!];

  lab.say(`Both keys have R=2, W=2 and replicas on ${replicas.map(nameOf).join(', ')}.`);
  await lab.type(near, 'SET', sloppy, 'first');
  await lab.type(near, 'SET', strict, 'first');

  await lab.cut(replicas, others);
  lab.say('Sloppy: two fallback nodes acknowledge the write.');
  await lab.type(far, 'SET', sloppy, 'second');

  lab.say('Two replicas answer the read, and neither has the write.');
  await lab.type(near, 'GET', sloppy);

  lab.say('Strict: fallback nodes do not count, so the write is rejected.');
  await lab.type(far, 'SET', strict, 'second');
  await lab.type(near, 'GET', strict);

  await lab.heal();
  lab.say('Hinted handoff has delivered the write.');
  await lab.type(near, 'GET', sloppy);
  await lab.type(near, 'GET', strict);
});
