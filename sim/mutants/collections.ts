/** Mutants of collections. */

import type { Mutant } from './mutant.ts';

export const COLLECTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'concurrent-adds-dropped',
    description: 'merging two rows of a collection keeps the later one and drops concurrent adds',
    patches: [
      {
        file: 'src/rows/merge.ts',
        original: 'const set = mergeSets(one, other);',
        mutated:
          'const isNamed = [...one.siblings, ...other.siblings].some(({ name }) => name !== undefined);\n  const set = !isNamed ? mergeSets(one, other) : compareRowTimestamps(a, b) > 0 ? one : other;',
      },
    ],
  },
  {
    name: 'string-chunks-mixed',
    description:
      'nodes without a leader write chunks of a string, which then merge with those of other versions',
    patches: [
      {
        file: 'src/node/execution/transactions/transaction-view.ts',
        original: 'return this.#policies.isLogged || topology.members.length === 1;',
        mutated: 'return true;',
      },
      {
        file: 'src/node/execution/transactions/transaction-view.ts',
        original: 'collection.hasParts && !collection.hasAll(',
        mutated: 'false && !collection.hasAll(',
      },
    ],
  },
  {
    name: 'trim-forgets-acknowledged',
    description: 'a trim with ACKED never again visits an entry that it has once found pending',
    patches: [
      {
        file: 'src/rows/stream-index.ts',
        original: 'if (!exists) this.prefix?.release(idOfName(name));',
        mutated: '',
      },
    ],
  },
  {
    name: 'pending-index-misses-followed',
    description: 'the index of pending entries misses a change that another node has written',
    patches: [
      {
        file: 'src/rows/layout.ts',
        original: 'this.entries.derived?.changed(entry.name, true);',
        mutated: '',
      },
    ],
  },
  {
    name: 'collection-removes-unseen',
    description: 'a change to a collection removes elements that it did not observe',
    patches: [
      {
        file: 'src/causality/version-set.ts',
        original: 'if (isSeen && !keeps(sibling)) continue;',
        mutated: 'if (!keeps(sibling)) continue;',
      },
    ],
  },
  {
    name: 'removed-element-resurrected',
    description: 'a removed element is resurrected by a replica that missed the removal',
    patches: [
      {
        file: 'src/causality/version-set.ts',
        original: 'if (!isGone && !isDead) siblings.push(sibling);',
        mutated: 'if ((!isGone || sibling.name !== undefined) && !isDead) siblings.push(sibling);',
      },
    ],
  },
  {
    name: 'part-missed-by-load',
    description:
      'loading a collection misses a part that is not stored yet, and the index counts as complete',
    patches: [
      {
        file: 'src/node/execution/collections/part-scan.ts',
        original: 'unsubmitted.map(',
        mutated: 'this.#replica().pendingRows(rowKey + series).map(',
      },
      {
        file: 'src/node/execution/collections/part-fetch.ts',
        original: '!this.#cached.collection.hasPart(element, timestamp)',
        mutated: '!this.#lane.node.replica.holdsTimestamp(this.#head.rowKey + element, timestamp)',
      },
    ],
  },
  {
    name: 're-add-not-written',
    description: 're-adding an existing member writes nothing, so an earlier concurrent remove wins',
    patches: [
      {
        file: 'src/rows/collection.ts',
        original: 'if (!this.mayReaffirm) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'score-not-replaced',
    description: 'updating the score of a sorted-set member keeps the old score',
    patches: [
      {
        file: 'src/commands/sorted-sets/score-order.ts',
        original: 'set.set(member, valueOfScore(score).value);',
        mutated: 'set.set(member, valueOfScore(scoreOf(set, member) ?? score).value);',
      },
    ],
  },
  {
    name: 'parts-not-staged',
    description: 'the head row of a new large collection commits although its parts were not stored',
    patches: [
      {
        file: 'src/node/logged/leader/staged-parts.ts',
        original: 'for (let at = 0; at < parts.length && failure',
        mutated: 'for (let at = 1; at < parts.length && failure',
      },
    ],
  },
  {
    name: 'scores-unordered',
    description: 'a sorted set loaded from its rows is assumed to be in score order',
    patches: [
      {
        file: 'src/rows/entry-index.ts',
        original: '(numbers[a]! < numbers[b]! ? -1 : numbers[a] === numbers[b] ? a - b : 1)',
        mutated: 'a - b',
      },
    ],
  },
  {
    name: 'collection-outlives-expiry',
    description:
      'a collection recreated after expiry does not record that, so a merge resurrects expired elements',
    patches: [
      {
        file: 'src/rows/siblings.ts',
        original: 'begunAt = Math.max(begunAt, expiryOf(sibling.value.value).begunAt);',
        mutated: '',
      },
    ],
  },
  {
    name: 'list-position-reused',
    description: 'list positions omit the actor, so two nodes may generate the same position',
    patches: [
      {
        file: 'src/rows/list-positions.ts',
        original: 'writer.u48(actor);',
        mutated: 'writer.u48(0);',
      },
    ],
  },
  {
    name: 'group-skips-concurrent-entries',
    description: 'a consumer group treats all entries below its greatest delivered id as delivered',
    patches: [
      {
        file: 'src/rows/stream.ts',
        original: 'greater(start, byWriter.get(writer) ?? start);',
        mutated: '[...byWriter.values()].reduce(greater, start);',
      },
    ],
  },
  {
    name: 'parts-cleaned-by-timer',
    description:
      'parts that are ten minutes old by the local clock are emptied if the local head is missing or expired',
    patches: [
      {
        file: 'src/node/repair/tombstones/part-cleaner.ts',
        original: 'series.oldestTime <= settledUpTo;',
        mutated: 'series.oldestTime <= settledUpTo - 600_000;',
      },
      {
        file: 'src/node/repair/tombstones/part-cleaner.ts',
        original:
          'return horizons.horizonOf(horizons.partitionOf(slot)) - clockOffsetMaxMs - requestTimeoutMs;',
        mutated: 'return this.#context.wall();',
      },
      {
        file: 'src/node/repair/tombstones/part-cleaner.ts',
        original: 'if (cleanup.settledUpTo === 0) {',
        mutated: '{',
      },
    ],
  },
  {
    name: 'expired-fields-stay',
    description: 'the expired fields in the parts of a hash are removed only by a later write',
    patches: [
      {
        file: 'src/rows/row-encoder.ts',
        original: 'if (!assigned.has(part)) assigned.set(part, []);',
        mutated: ';',
      },
    ],
  },
  {
    name: 'overwritten-parts-stay',
    description: 'a replica does not notice that a SET has replaced a large collection',
    patches: [
      {
        file: 'src/node/repair/tombstones/abandoned-series.ts',
        original: '#mayHaveParts(head: RowKey): boolean {',
        mutated: '#mayHaveParts(head) { return false;',
      },
      {
        file: 'src/node/repair/tombstones/abandoned-series.ts',
        original: 'onScanned(entries: readonly StorageEntry[]): void {',
        mutated: 'onScanned(entries) { return;',
      },
    ],
  },
  {
    name: 'read-from-any-index',
    description: 'a read uses the local index of a large collection, whichever version that has',
    patches: [
      {
        file: 'src/node/execution/collections/index-views.ts',
        original: '!this.#matches(cached, head, row)',
        mutated: 'cached.waiting !== undefined',
      },
    ],
  },
  {
    name: 'index-not-handed-over',
    description: 'a membership change moves requests to a node that has not indexed their collection',
    patches: [
      {
        file: 'src/node/execution/collections/open-collections.ts',
        original: 'return this.#handover.isDone();',
        mutated: 'return true;',
      },
    ],
  },
  {
    name: 'epoch-drops-indexes',
    description: 'every epoch discards the indexes of all large collections',
    patches: [
      {
        file: 'src/node/execution/collections/open-collections.ts',
        original: 'for (const { rowKey } of moved) this.#cache.delete(rowKey);',
        mutated: 'this.#cache.clear();',
      },
    ],
  },
  {
    name: 'expiry-deletes-renewal',
    description: 'the node that reports an expiry deletes the key, by its own clock and with a new timestamp',
    patches: [
      {
        file: 'src/node/services/events/expiry-watcher.ts',
        original: 'return links.isClockSkewed(now(), wall());',
        mutated: 'return false;',
      },
      {
        file: 'src/node/services/events/expiry-backlog.ts',
        original: '!this.#peers.isAnyAwaited(now) && !isClockSkewed',
        mutated: 'true',
      },
      {
        file: 'src/node/services/events/key-events.ts',
        original: 'this.#expiry = new ExpiryWatcher(context, storage, reads, this.#expired);',
        mutated:
          "const notify = (key, done) => {\n        const body = { kind: KIND_TOMBSTONE, value: new Uint8Array(0), expireAt: 0 };\n        requestsOf(key, {}).writes.write(key, body, {}, false, () => this.#send(key, 'expired', done));\n      };\n      this.#expiry = new ExpiryWatcher(context, storage, reads, notify);",
      },
    ],
  },
];
