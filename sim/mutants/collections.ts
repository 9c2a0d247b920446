/** Mutants of collections. */

import type { PlantedBug } from './mutant.ts';

export const COLLECTION_BUGS: readonly PlantedBug[] = [
  {
    name: 'collection-side-dropped',
    bug: 'merging two rows of a collection keeps the later one and drops concurrent adds',
    patches: [
      {
        file: 'src/rows/merge.ts',
        sound: 'const set = mergeSets(one, other);',
        broken: `const isNamed = [...one.siblings, ...other.siblings].some(({ name }) => name !== undefined);
  const set = !isNamed ? mergeSets(one, other) : compareRowStamps(a, b) > 0 ? one : other;`,
      },
    ],
  },
  {
    name: 'collection-removes-unseen',
    bug: 'a change to a collection removes elements that it did not observe',
    patches: [
      {
        file: 'src/causality/version-set.ts',
        sound: 'if (isSeen && !keeps(sibling)) continue;',
        broken: 'if (!keeps(sibling)) continue;',
      },
    ],
  },
  {
    name: 'collection-returns',
    bug: 'a removed element is resurrected by a replica that missed the removal',
    patches: [
      {
        file: 'src/causality/version-set.ts',
        sound: 'if (!isGone && !isDead) siblings.push(sibling);',
        broken: 'if ((!isGone || sibling.name !== undefined) && !isDead) siblings.push(sibling);',
      },
    ],
  },
  {
    name: 'added-again-unwritten',
    bug: 're-adding an existing member writes nothing, so an earlier concurrent remove wins',
    patches: [
      {
        file: 'src/rows/collection.ts',
        sound: 'if (!this.mayReaffirm) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'score-not-replaced',
    bug: 'updating the score of a sorted-set member keeps the old score',
    patches: [
      {
        file: 'src/commands/sorted-sets/score-order.ts',
        sound: 'set.set(member, valueOfScore(score).value);',
        broken: 'set.set(member, valueOfScore(scoreOf(set, member) ?? score).value);',
      },
    ],
  },
  {
    name: 'scores-unordered',
    bug: 'a sorted set loaded from its rows is assumed to be in score order',
    patches: [
      {
        file: 'src/rows/entries.ts',
        sound: 'numbers[a]! < numbers[b]! ? -1 : numbers[a] === numbers[b] ? a - b : 1,',
        broken: 'a - b,',
      },
    ],
  },
  {
    name: 'collection-outlives-expiry',
    bug: 'a collection recreated after expiry does not record that, so a merge resurrects expired elements',
    patches: [
      {
        file: 'src/rows/siblings.ts',
        sound: 'begunAt = Math.max(begunAt, expiryOf(sibling.value.value).begunAt);',
        broken: '',
      },
    ],
  },
  {
    name: 'pop-answered-early',
    bug: 'a write to a linearizable key is acknowledged before it is committed',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        sound: 'this.#propose(lead, rows, guards, (error, progress) => {',
        broken: `all(undefined);
    this.#propose(lead, rows, guards, (error, progress) => {
      return;`,
      },
    ],
  },
  {
    name: 'list-position-reused',
    bug: 'list positions omit the actor, so two nodes may generate the same position',
    patches: [
      {
        file: 'src/commands/lists/positions.ts',
        sound: 'writer.u48(actor);',
        broken: 'writer.u48(0);',
      },
    ],
  },
  {
    name: 'group-skips-other-side',
    bug: 'a consumer group treats all entries below its greatest delivered id as delivered',
    patches: [
      {
        file: 'src/commands/streams/data-model.ts',
        sound: 'greater(start, byWriter.get(writer) ?? start);',
        broken: '[...byWriter.values()].reduce(greater, start);',
      },
    ],
  },
  {
    name: 'guarded-actor-kept',
    bug: 'a coordinator keeps its actor id although it lacks one of its writes that another replica holds',
    patches: [
      {
        file: 'src/node/shared/sibling-composer.ts',
        sound: `guardedMissed(): void {
    this.#guarded = undefined;`,
        broken: 'guardedMissed(): void {',
      },
    ],
  },
  {
    name: 'parts-cleaned-by-timer',
    bug: 'parts that are ten minutes old by the local clock are emptied if the local head is missing or expired',
    patches: [
      {
        file: 'src/node/requests/part-cleaner.ts',
        sound: 'if (rowTime(value) > settledUpTo ||',
        broken: 'if (rowTime(value) > settledUpTo - 600_000 ||',
      },
      {
        file: 'src/node/requests/part-cleaner.ts',
        sound: 'return horizons.horizonOf(horizons.partitionOf(slot)) - clockOffsetMaxMs - requestTimeoutMs;',
        broken: 'return this.#context.wall();',
      },
      {
        file: 'src/node/requests/part-cleaner.ts',
        sound: 'if (job.settledUpTo === 0) {',
        broken: '{',
      },
    ],
  },
  {
    name: 'expiry-deletes-renewal',
    bug: 'the node that reports an expiry deletes the key, by its own clock and with a new timestamp',
    patches: [
      {
        file: 'src/node/events/expiry-watch.ts',
        sound: 'return links.isClockDoubted(now(), wall());',
        broken: 'return false;',
      },
      {
        file: 'src/node/events/key-events.ts',
        sound: "const tell = (key: ByteString): void => this.tell(key, 'expired');",
        broken: `const tell = (key) => {
        const body = { kind: KIND_TOMBSTONE, value: new Uint8Array(0), expireAt: 0 };
        requests.writes.write(key, body, {}, false, () => this.tell(key, 'expired'));
      };`,
      },
    ],
  },
];
