/** Mutants of a single replica: its rows, clock, disk and frames. */

import type { PlantedBug } from './mutant.ts';

export const REPLICA_BUGS: readonly PlantedBug[] = [
  {
    name: 'ack-before-commit',
    bug: 'a replica acknowledges before the row is durable',
    patches: [
      {
        file: 'src/replica/replica.ts',
        sound: '#await(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void {',
        broken: '#await(writeBatch, waiter) { return waiter?.stored(undefined);',
      },
    ],
  },
  {
    name: 'merge-last-arrival',
    bug: 'the row that arrives last wins, regardless of its timestamp',
    patches: [
      {
        file: 'src/replica/replica.ts',
        sound: '#merged(rowKey: RowKey, old: Row | undefined, row: Row): Row {',
        broken: '#merged(rowKey, old, row) { return row;',
      },
    ],
  },
  {
    name: 'floor-forgotten',
    bug: 'rows written before a flush become visible if they arrive after it',
    patches: [
      {
        file: 'src/replica/replica.ts',
        sound: 'return this.flushes.changes > 0 && compareRowStamp(row, this.flushes.of(rowKey)) <= 0;',
        broken: 'return false;',
      },
      {
        file: 'src/replica/replica.ts',
        sound: 'out.local(undefined, this.flushes.of(rowKey), undefined);',
        broken: 'out.local(undefined, STAMP_NONE, undefined);',
      },
    ],
  },
  {
    name: 'damaged-row-served',
    bug: 'a row is read without verifying its checksum',
    patches: [
      { file: 'src/replica/replica.ts', sound: 'if (!isRowIntact(rowKey, row)) {', broken: 'if (false) {' },
    ],
  },
  {
    name: 'amnesiac-answers',
    bug: 'a node that lost its disk serves reads before it is rebuilt',
    patches: [
      {
        file: 'src/replica/partition-readiness.ts',
        sound: 'this.isWhole = this.isFull && !this.#strictUnsure;',
        broken: 'this.isWhole = true;',
      },
    ],
  },
  {
    name: 'dot-reused',
    bug: 'the clock and the dot counter are reset on restart',
    patches: [
      {
        file: 'src/node/shared/identity.ts',
        sound: 'this.#counter = reserved + blocksOn * reservationSize;',
        broken: 'this.#counter = 0;',
      },
      {
        file: 'src/node/shared/identity.ts',
        sound: 'this.hlc.observe(clock.mark.time, clock.mark.logical);',
        broken: '',
      },
    ],
  },
  {
    name: 'actor-kept-after-loss',
    bug: 'a node restored from an old disk image keeps writing with its old actor id',
    patches: [
      {
        file: 'src/node/shared/identity.ts',
        sound: 'const blocksOn = reserved === 0 ? 0 :',
        broken: 'const blocksOn = true ? 0 :',
      },
      { file: 'src/node/recovery/disk-loss.ts', sound: 'identity.renew(this.#random);', broken: '' },
    ],
  },
  {
    name: 'hlc-not-observed',
    bug: 'timestamps from other nodes do not advance the hybrid logical clock',
    patches: [
      {
        file: 'src/node/shared/context.ts',
        sound: 'if (isTooFarAhead(context, stamp)) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'frame-unchecked',
    bug: 'the checksums of frames and of the rows in them are not verified',
    patches: [
      { file: 'src/node/frame-receiver.ts', sound: 'checkFrame(frame);', broken: '' },
      {
        file: 'src/node/requests/peer-handler.ts',
        sound: 'if (!isRowIntact(rowKey, row)) {',
        broken: 'if (false) {',
      },
      {
        file: 'src/node/handoff/hint-handler.ts',
        sound: 'if (!isRowIntact(rowKey, row)) {',
        broken: 'if (false) {',
      },
    ],
  },
  {
    name: 'frame-sequence-unchecked',
    bug: 'a duplicate or late frame is processed like any other',
    patches: [
      {
        file: 'src/node/frame-receiver.ts',
        sound: 'if (!link.frameOrder.take(frame)) {',
        broken: 'if (!link.frameOrder.take(frame) && false) {',
      },
    ],
  },
  {
    name: 'earlier-run-counted',
    bug: 'replies from before a peer restarted still count afterwards',
    patches: [
      { file: 'src/node/frame-receiver.ts', sound: 'flights.peerReborn(link.member.id);', broken: '' },
      { file: 'src/node/recovery/rebuild.ts', sound: 'return this.#told.has(peer);', broken: 'return true;' },
    ],
  },
  {
    name: 'unheard-acknowledged',
    bug: 'a node acknowledges writes to a peer before that peer has reported what it knows of the disk',
    patches: [
      {
        file: 'src/node/shared/owed-stored.ts',
        sound: 'if (error === undefined && this.#link.withheld !== undefined) {',
        broken: 'if (false) {',
      },
    ],
  },
];
