/** Bugs of what one node holds and says of it: rows, its clock, its disk. */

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
    bug: 'the row that arrives last wins, whatever its stamp',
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
    bug: 'rows from before a flush that arrive after it come alive',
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
    bug: 'a row is read without looking at its checksum',
    patches: [
      { file: 'src/replica/replica.ts', sound: 'if (!isRowIntact(rowKey, row)) {', broken: 'if (false) {' },
    ],
  },
  {
    name: 'amnesiac-answers',
    bug: 'a node that lost its disk answers reads as if it remembered',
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
    bug: 'after a restart the clock and the counters start over',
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
    bug: 'a node on an older copy of its disk goes on writing as the actor it was',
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
    bug: 'stamps seen elsewhere do not move the clock on',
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
    bug: 'the checksum of a frame is not looked at, nor that of a row in it',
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
    bug: 'a doubled or late frame is read like any other',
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
    bug: 'what a peer said before it started anew counts as said after it',
    patches: [
      { file: 'src/node/frame-receiver.ts', sound: 'flights.peerReborn(link.member.id);', broken: '' },
      { file: 'src/node/recovery/rebuild.ts', sound: 'return this.#told.has(peer);', broken: 'return true;' },
    ],
  },
  {
    name: 'unheard-acknowledged',
    bug: 'a peer is sent acknowledgements before it told what it remembers of the disk',
    patches: [
      {
        file: 'src/node/shared/owed-stored.ts',
        sound: 'if (error === undefined && this.#link.withheld !== undefined) {',
        broken: 'if (false) {',
      },
    ],
  },
];
