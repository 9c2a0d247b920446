/** Bugs of collections. */

import type { PlantedBug } from './mutant.ts';

export const COLLECTION_BUGS: readonly PlantedBug[] = [
  {
    name: 'collection-side-dropped',
    bug: 'of two rows of a collection the later is kept, and what the other side added is dropped',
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
    bug: 'a change of a collection drops what it did not see',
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
    bug: 'a value of a collection that was removed is taken again from a replica that had not heard of it',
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
    bug: 'to add a member that is there writes nothing, so an earlier remove on the other side takes it',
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
    bug: 'a member of a sorted set keeps its score when it is given another',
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
    bug: 'a sorted set that is read from its rows is taken to be in the order of scores',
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
    bug: 'a collection that begins after one expired does not say so, and the other side hands in what was in that',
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
    bug: 'what changes linearizable keys is answered before it is decided',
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
    bug: 'a position of a list does not say who made it, so two nodes may make the same one',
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
    bug: 'a group of a stream takes all below the greatest id that it was given for given',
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
    bug: 'a coordinator goes on as the actor of a change that another replica holds, and it lacks',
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
    bug: 'the node that notifies of an expiry deletes the key, by its own clock and under a new timestamp',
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
