/** Mutants of the change feed (`sim/workloads/change-feed.ts`). The rules are those of "Order" in docs/internals/change-feed.md. */

import { type Mutant, mutant } from './mutant.ts';

const writes = 'src/node/logged/feed/feed-writes.ts';
const control = 'src/node/logged/feed/feed-control.ts';
const pages = 'src/node/services/changes/group-pages.ts';
const records = '...batch.records';

export const CHANGE_FEED_MUTANTS: readonly Mutant[] = [
  mutant(
    'feed-record-dropped',
    'the third record of a batch is left out',
    writes,
    records,
    `${records}.toSpliced(2, 1)`,
  ),
  mutant(
    'feed-record-repeated',
    'the third record of a batch is written twice',
    writes,
    records,
    `${records}.flatMap((record, at) => (at === 2 ? [record, record] : [record]))`,
  ),
  mutant(
    'feed-records-reordered',
    'the records of a batch are in reverse order',
    writes,
    records,
    `${records}.toReversed()`,
  ),
  mutant(
    'feed-position-of-batch-start',
    'a record takes its position from the clock at the start of its batch, which may be below the time of the log (rule 1)',
    writes,
    'encodeFeedRow(slot, reading,',
    'encodeFeedRow(slot, { ...reading, time: Math.floor(wall) },',
  ),
  {
    name: 'feed-loan-returned-without-time',
    description: "an owner's records may precede those that the wide leader made during a loan (rule 2)",
    patches: [
      {
        file: 'src/node/logged/leader/wide/deliveries.ts',
        original: 'returned && draft.environment.context.policies.feed.isOn ? draft.state.time : undefined',
        mutated: 'undefined',
      },
      // The delivery is a request, and so would carry the sender's clock too.
      {
        file: 'src/node/logged/origin/stream.ts',
        original: 'attempts.length > 0 && policies.feed.isOn',
        mutated: "attempts.some(({ operation }) => operation.kind !== 'control') && policies.feed.isOn",
      },
    ],
  },
  mutant(
    'feed-request-without-time',
    "a connection's writes to different groups are ordered by the clocks of their leaders (rule 3)",
    'src/node/logged/origin/stream.ts',
    'attempts.length > 0 && policies.feed.isOn ? identity.hlc : undefined',
    'undefined',
  ),
  mutant(
    'feed-read-during-handover',
    'a group answers readers before it has received its new partitions (rule 4)',
    control,
    ' && state.awaited.length === 0',
    '',
  ),
  mutant(
    'feed-time-resolved-early',
    'a leader reports a resolved time before its entries are committed',
    control,
    'yield* durable(draft.index)',
    '0',
  ),
  mutant(
    'feed-passes-slow-group',
    'a page ends at the highest resolved time of all groups',
    pages,
    '(compareFeedPositions(a, b) < 0 ? a : b)',
    '(compareFeedPositions(a, b) < 0 ? b : a)',
  ),
  {
    name: 'feed-gap-is-silent',
    description: 'a reader whose cursor has expired continues with the records that are left',
    patches: [
      { file: pages, original: 'compareFeedPositions(after, floor) < 0', mutated: 'false' },
      {
        file: 'src/node/services/changes/feed-reader.ts',
        original: 'compareFeedPositions(after, floor) < 0',
        mutated: 'false',
      },
    ],
  },
  mutant(
    'snapshot-lists-no-records',
    'a snapshot does not say which records after its cursor it has',
    'src/node/services/snapshots/included-records.ts',
    'compareFeedPositions(position, this.after) > 0',
    'false',
  ),
];
