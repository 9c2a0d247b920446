/** Mutants of the refusal after a majority of a group have lost their disks. */

import { type Mutant, mutant } from './mutant.ts';

export const LOST_MAJORITY_MUTANTS: readonly Mutant[] = [
  mutant(
    'lost-majority-serves',
    'a group whose majority have lost their disks serves from the survivors, without an operator',
    'src/log/lost-disks.ts',
    "disks.includes('lost')",
    'false',
  ),
  mutant(
    'lost-minority-refuses',
    'a group refuses requests after the loss of any one disk',
    'src/log/lost-disks.ts',
    '> memberCount',
    '> 0',
  ),
  mutant(
    'rebuilt-from-lost-disk',
    'a replica completes its rebuild by a comparison with one that has lost its disk too',
    'src/replica/partition-readiness.ts',
    'this.isChecked(partition) && !this.#inDoubt.has(partition)',
    'true',
  ),
  mutant(
    'cursor-outlives-loss',
    'the change feed keeps its generation when an operator accepts a loss',
    'src/node/cluster/policies/accepted-losses.ts',
    'if (feed.isOn)',
    'if (false)',
  ),
];
