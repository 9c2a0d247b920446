/** Mutants of a single replica: its rows, clock, disk and frames. */

import type { Mutant } from './mutant.ts';

export const REPLICA_MUTANTS: readonly Mutant[] = [
  {
    name: 'ack-before-commit',
    description: 'a replica acknowledges before the row is durable',
    patches: [
      {
        file: 'src/replica/write-pipeline.ts',
        original: 'waitFor(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void {',
        mutated: 'waitFor(writeBatch, waiter) { return waiter?.stored(undefined);',
      },
    ],
  },
  {
    name: 'merge-last-arrival',
    description: 'the row that arrives last wins, regardless of its timestamp',
    patches: [
      {
        file: 'src/replica/row-merger.ts',
        original: '#merged(rowKey: RowKey, old: Row | undefined, row: Row): Row {',
        mutated: '#merged(rowKey, old, row) { return row;',
      },
    ],
  },
  {
    name: 'flush-mark-ignored',
    description: 'rows written before a flush become visible if they arrive after it',
    patches: [
      {
        file: 'src/replica/flush-marks.ts',
        original: 'if (this.changes === 0 && this.feedFloor === TIMESTAMP_NONE) return false;',
        mutated: 'return false;',
      },
      {
        file: 'src/replica/replica.ts',
        original: 'out.local(undefined, this.flushes.of(rowKey), undefined);',
        mutated: 'out.local(undefined, TIMESTAMP_NONE, undefined);',
      },
    ],
  },
  {
    name: 'damaged-row-served',
    description: 'a row is read without verifying its checksum',
    patches: [
      {
        file: 'src/replica/row-reader.ts',
        original: 'if (!isRowIntact(rowKey, row)) {',
        mutated: 'if (false) {',
      },
    ],
  },
  {
    name: 'read-before-rebuild',
    description: 'a node that lost its disk serves reads before it is rebuilt',
    patches: [
      {
        file: 'src/replica/partition-readiness.ts',
        original: 'this.isFull && !this.#isUnverifiedForLinearizable && !this.isAnyInDoubt;',
        mutated: 'true;',
      },
    ],
  },
  {
    name: 'dot-reused',
    description: 'the clock and the dot counter are reset on restart',
    patches: [
      {
        file: 'src/node/cluster/identity/identity.ts',
        original: 'this.#counter = reserved + blocksSkipped * reservationSize;',
        mutated: 'this.#counter = 0;',
      },
      {
        file: 'src/node/cluster/identity/identity.ts',
        original: 'this.hlc.observe(clock.mark.time, clock.mark.logical);',
        mutated: '',
      },
    ],
  },
  {
    name: 'actor-kept-after-loss',
    description: 'a node restored from an old disk image keeps writing with its old actor id',
    patches: [
      {
        file: 'src/node/cluster/identity/identity.ts',
        original: 'const blocksSkipped = reserved === 0 ? 0 :',
        mutated: 'const blocksSkipped = true ? 0 :',
      },
      {
        file: 'src/node/repair/recovery/disk-loss.ts',
        original: 'identity.renew(this.#random);',
        mutated: '',
      },
    ],
  },
  {
    name: 'hlc-not-observed',
    description: 'timestamps from other nodes do not advance the hybrid logical clock',
    patches: [
      {
        file: 'src/node/cluster/identity/timestamps.ts',
        original: 'if (isTooFarAhead(context, timestamp)) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'frame-unchecked',
    description: 'the checksums of frames and of the rows in them are not verified',
    patches: [
      { file: 'src/node/assembly/frame-receiver.ts', original: 'checkFrame(frame);', mutated: '' },
      {
        file: 'src/node/leaderless/quorum/quorum-responder.ts',
        original: 'if (!isRowIntact(rowKey, row)) {',
        mutated: 'if (false) {',
      },
      {
        file: 'src/node/leaderless/handoff/hint-handler.ts',
        original: 'if (!isRowIntact(rowKey, row)) {',
        mutated: 'if (false) {',
      },
    ],
  },
  {
    name: 'frame-sequence-unchecked',
    description: 'a duplicate or late frame is processed like any other',
    patches: [
      {
        file: 'src/node/assembly/frame-receiver.ts',
        original: 'if (!link.frameOrder.accept(frame)) {',
        mutated: 'if (!link.frameOrder.accept(frame) && false) {',
      },
    ],
  },
  {
    name: 'previous-incarnation-counted',
    description: 'replies from before a peer restarted still count afterwards',
    patches: [
      {
        file: 'src/node/assembly/frame-receiver.ts',
        original: 'inFlight.peerRestarted(link.member.id);',
        mutated: '',
      },
      {
        file: 'src/node/repair/recovery/rebuild.ts',
        original: 'return this.#answered.has(peer);',
        mutated: 'return true;',
      },
    ],
  },
  {
    name: 'ack-before-disk-check',
    description:
      'a node acknowledges writes to a peer before that peer has reported what it knows of the disk',
    patches: [
      {
        file: 'src/node/leaderless/quorum/pending-acknowledgement.ts',
        original: 'if (error === undefined && this.#link.withheld !== undefined) {',
        mutated: 'if (false) {',
      },
    ],
  },
];
