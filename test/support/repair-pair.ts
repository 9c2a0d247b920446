/**
 * Two replicas that run anti-entropy in one process, without nodes. Each has a real `Replica` and `RepairRows` on a
 * `ManualStorage`. Their messages are encoded, and the bytes are counted.
 */

import assert from 'node:assert/strict';
import { ByteReader, ByteWriter, bytesOf } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { TimestampOffset } from '../../src/causality/timestamp-offset.ts';
import { MerkleForest } from '../../src/merkle/merkle-forest.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import type { RepairContext } from '../../src/node/repair/anti-entropy/dependencies.ts';
import type { PartitionOutcome } from '../../src/node/repair/anti-entropy/outcome.ts';
import { RepairMarks } from '../../src/node/repair/anti-entropy/repair-marks.ts';
import { RepairRows } from '../../src/node/repair/anti-entropy/repair-rows.ts';
import { Responder } from '../../src/node/repair/anti-entropy/responder.ts';
import { RepairSession } from '../../src/node/repair/anti-entropy/session.ts';
import { Throttle } from '../../src/node/runtime/throttle.ts';
import type { Storage } from '../../src/ports/storage.ts';
import { Replica } from '../../src/replica/replica.ts';
import { place } from '../../src/ring/placement.ts';
import type { Table } from '../../src/ring/table.ts';
import type { RowKey } from '../../src/rows/key.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import type { Row } from '../../src/rows/row.ts';
import { encodeRow, KIND_STRING, KIND_TOMBSTONE } from '../../src/rows/row.ts';
import { Topology } from '../../src/topology/topology.ts';
import { REPAIR_BUSY, REPAIR_OK, writeRepairHeader } from '../../src/wire/repair-messages.ts';
import { ManualStorage } from './manual-storage.ts';

export const WALL_MS = 1_700_000_000_000;
/** The overhead of a message (type, id and length), and of a frame. */
const MESSAGE_BYTES = 9;
export const FRAME_BYTES = 19;

export class Side {
  readonly id: string;
  readonly storage: Storage & { readonly entries?: Map<RowKey, Uint8Array> };
  readonly replica: Replica;
  readonly forest: MerkleForest = new MerkleForest();
  readonly rows: RepairRows;
  readonly table: Table;
  /** This side's view of the topology. */
  topology: Topology;
  nowMs = 1000;
  readonly throttle: Throttle = new Throttle(NODE_LIMITS_DEFAULT);
  readonly #pair: Pair;

  constructor(id: string, pair: Pair, storage: Storage) {
    this.id = id;
    this.#pair = pair;
    this.table = pair.table;
    this.storage = storage;
    this.replica = new Replica({
      storage,
      durability: 'always',
      log: { write: () => undefined },
      wake: () => pair.post(() => this.replica.commit()),
      commitMetadata: () => undefined,
      watcher: new RepairMarks(this.forest),
      rowDamaged: () => false,
      partitionCount: pair.table.partitionCount,
    } as unknown as ConstructorParameters<typeof Replica>[0]);
    this.replica.start();
    this.topology = Topology.bootstrap([], pair.table);
    const topology = (): Topology => this.topology;
    const context = {
      self: id,
      get topology(): Topology {
        return topology();
      },
      n: 2,
      limits: NODE_LIMITS_DEFAULT,
      replica: this.replica,
      readiness: { mayBeCompared: () => true },
      identity: { hlc: { time: 0 }, observe: () => undefined, offset: new TimestampOffset(), generation: 0 },
      inFlight: { unanswered: 0 },
      counters: { rowsRefusedClock: 0 },
      now: () => this.nowMs,
      wall: () => WALL_MS,
      throttle: this.throttle,
    } as unknown as RepairContext;
    const { forest } = this;
    this.rows = new RepairRows({
      context,
      storage,
      forest,
      seed: id === 'a' ? 1 : 2,
    });
  }

  /** Stores a row whose timestamp is `ms` after a fixed base time. Null stores a tombstone. */
  put(key: string, ms: number, text: string | null = `value ${key} ${ms}`): RowKey {
    const rowKey = rowKeyOf(key);
    this.merge(rowKey, rowOf(rowKey, ms, text));
    return rowKey;
  }

  advance(ms: number): void {
    this.nowMs += ms;
    this.throttle.tick(this.nowMs, 0, 0);
    this.rows.tick(this.nowMs);
  }

  merge(rowKey: RowKey, row: Row): void {
    this.replica.merge(rowKey, row, undefined, 'sync');
    this.#pair.pump();
  }
}

export function rowOf(rowKey: RowKey, ms: number, text: string | null): Row {
  const value = text === null ? new Uint8Array(0) : bytesOf(text);
  const kind = text === null ? KIND_TOMBSTONE : KIND_STRING;
  const timestamp = { time: WALL_MS - 1_000_000 + ms, logical: 0, actor: 7, counter: ms };
  return encodeRow(rowKey, { kind, value, expireAt: 0 }, timestamp);
}

export interface PairOptions {
  readonly partitionCount?: number;
  readonly storages?: readonly [Storage, Storage];
  /** Called before each request is delivered. */
  readonly between?: (pair: Pair) => void;
}

export interface Comparison {
  readonly error: CodedError | undefined;
  readonly outcomes: readonly PartitionOutcome[];
  /** The size of all messages, without frame headers. */
  readonly bytes: number;
  readonly messages: number;
}

export class Pair {
  readonly table: Table;
  readonly a: Side;
  readonly b: Side;
  readonly #options: PairOptions;
  readonly #prng = new Prng(7);
  #posted: (() => void)[] = [];
  bytes = 0;
  messages = 0;

  constructor(options: PairOptions = {}) {
    this.#options = options;
    const members = ['a', 'b'].map((id) => ({ id, weight: 1, zone: 'z' }));
    this.table = place(undefined, members, { partitionCount: options.partitionCount ?? 64, replicaCount: 2 });
    const [first, second] = options.storages ?? [new ManualStorage(true), new ManualStorage(true)];
    this.a = new Side('a', this, first);
    this.b = new Side('b', this, second);
  }

  post(run: () => void): void {
    this.#posted.push(run);
  }

  /** Runs the posted callbacks until none are left. */
  pump(): void {
    for (let steps = 0; this.#posted.length > 0; steps++) {
      assert.ok(steps < 1_000_000, 'the pair becomes quiescent');
      const posted = this.#posted;
      this.#posted = [];
      for (const run of posted) run();
    }
  }

  #step(): void {
    this.pump();
    for (const side of [this.a, this.b]) side.advance(5);
    this.pump();
  }

  /** Runs a complete repair session that `from` starts. */
  compare(
    from: Side,
    options: {
      partitions?: readonly number[];
      exact?: boolean;
      rescan?: boolean;
      salt?: number;
      isPushOnly?: boolean;
      moves?: boolean;
      takesRanges?: boolean;
    } = {},
  ): Comparison {
    const to = from === this.a ? this.b : this.a;
    const responder = new Responder(to.rows, 30_000, () => undefined);
    const bytesBefore = this.bytes;
    const messagesBefore = this.messages;
    let ended: { error: CodedError | undefined; outcomes: readonly PartitionOutcome[] } | undefined;
    const session = new RepairSession(
      {
        peer: to.id,
        partitions: options.partitions ?? Array.from({ length: this.table.partitionCount }, (_, i) => i),
        exact: options.exact ?? false,
        urgent: true,
        rescan: options.rescan ?? false,
        isPushOnly: options.isPushOnly ?? false,
        moves: options.moves ?? false,
        takesRanges: options.takesRanges ?? true,
        salt: options.salt ?? this.#prng.u32() & 0xffff,
        scanTimeoutMs: 30_000,
        local: from.rows,
        call: (type, head, write, done) => {
          const writer = new ByteWriter();
          writeRepairHeader(writer, head);
          write(writer);
          const request = this.#count(writer);
          this.post(() => {
            this.#options.between?.(this);
            const reader = new ByteReader(request);
            responder.handle(from.id, type, reader, (_type, status, body) => {
              assert.equal(reader.remaining, 0, 'the request is read completely');
              const answer = new ByteWriter();
              answer.u8(status);
              body?.(answer);
              const bytes = this.#count(answer);
              this.post(() => {
                if (status !== REPAIR_OK) {
                  done(
                    new CodedError(status === REPAIR_BUSY ? 'overloaded' : 'unavailable', 'none', 'refused'),
                    undefined,
                  );
                  return;
                }
                const answered = new ByteReader(bytes, 1);
                done(undefined, answered);
                assert.equal(answered.remaining, 0, 'the reply is read completely');
              });
            });
          });
        },
      },
      (error, outcomes) => {
        assert.equal(ended, undefined, 'a session ends once');
        ended = { error, outcomes };
      },
    );
    session.start();
    for (let steps = 0; ended === undefined; steps++) {
      assert.ok(steps < 200_000, 'a session ends');
      this.#step();
    }
    this.pump();
    return { ...ended, bytes: this.bytes - bytesBefore, messages: this.messages - messagesBefore };
  }

  #count(writer: ByteWriter): Uint8Array {
    const bytes = writer.take();
    this.bytes += bytes.length + MESSAGE_BYTES;
    this.messages++;
    return bytes;
  }

  /** Returns the rows of a side, including tombstones but not dead rows. */
  held(side: Side): Map<RowKey, string> {
    const entries = side.storage.entries;
    assert.ok(entries !== undefined);
    const held = new Map<RowKey, string>();
    for (const [key, row] of [...entries].sort(([x], [y]) => (x < y ? -1 : 1))) {
      if (key.charCodeAt(0) >= 0x40 || side.replica.isGone(key, row)) continue;
      held.set(key, [...row].join());
    }
    return held;
  }
}

/** Totals over the outcomes. */
export function totals(outcomes: readonly PartitionOutcome[]): {
  equal: number;
  differing: number;
  unresolved: number;
  sent: number;
  taken: number;
  dropped: number;
  rowBytes: number;
} {
  const sum = { equal: 0, differing: 0, unresolved: 0, sent: 0, taken: 0, dropped: 0, rowBytes: 0 };
  for (const outcome of outcomes) {
    if (outcome.equal) sum.equal++;
    sum.differing += outcome.differing;
    sum.unresolved += outcome.unresolved;
    sum.sent += outcome.rowsSent;
    sum.taken += outcome.rowsTaken;
    sum.dropped += outcome.rowsDropped;
    sum.rowBytes += outcome.rowBytesSent + outcome.rowBytesTaken;
  }
  return sum;
}
