/**
 * The first step of every key request from a client of this node. A request waits here while the policy of its key is being
 * switched. Then keyspace events, client tracking and the copies of hot keys learn of it, and its lane runs it.
 * `NodeApi` describes the methods.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { readsThroughLog } from '../../policy/policy.ts';
import { slotOf } from '../../ring/slots.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { Row, RowBody } from '../../rows/row.ts';
import type { Values } from '../../rows/values.ts';
import type {
  CollectionDone,
  KeysApi,
  PreparedTransaction,
  ReadDone,
  RequestOptions,
  UpdateDone,
  UpdateReply,
  ValuesDone,
  VersionsDone,
  WriteDone,
  WriteProgress,
} from '../api/api.ts';
import type { ReadBarrier } from '../api/read-barrier.ts';
import type { RequestGate } from '../cluster/policies/request-gate.ts';
import type { LeaderlessPath } from '../leaderless/leaderless-path.ts';
import type { Groups } from '../logged/groups.ts';
import type { RequestSpread } from '../runtime/request-spread.ts';
import type { RequestLane } from './dependencies.ts';
import { type LanePair, laneOfKey } from './lane-choice.ts';
import type { Requests } from './requests.ts';

interface KeyLane extends RequestLane {
  readonly requests: Requests;
  readonly quorums: LeaderlessPath;
  readonly groups: Pick<Groups, 'router' | 'bypass' | 'layout'>;
  /** `services/keyspace/flush-requests.ts` runs the transactions that contain a flush. */
  readonly keyspace: RequestLane['keyspace'] & { readonly flushes: Pick<KeysApi, 'update'> };
}

/** Keyspace notifications. `services/events/key-events.ts` implements and describes it. */
interface Events {
  readonly classes: number;
  readonly reportsMisses: boolean;
  wrapRead(key: ByteString, options: RequestOptions, done: ReadDone): ReadDone;
  write(node: KeysApi, key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void;
}

/** Client-side caching, which must learn when a value that a client has read expires. See `services/tracking/tracking-handler.ts`. */
interface Tracking {
  readonly hasClients: boolean;
  wrapRead(key: ByteString, done: ReadDone): ReadDone;
  wrapVersionsRead(key: ByteString, done: VersionsDone): VersionsDone;
  wrapCollectionRead<T extends Values>(
    key: ByteString,
    done: (error: CodedError | undefined, values: T | undefined) => void,
  ): typeof done;
}

export class KeyRequests {
  readonly #node: KeysApi;
  readonly #lanes: LanePair<KeyLane>;
  readonly #gate: RequestGate;
  readonly #events: Events;
  readonly #tracking: Tracking;
  readonly #spread: RequestSpread;

  /** @param node see `NodeOptions.writeAsUpdate` */
  constructor(
    node: KeysApi,
    lanes: LanePair<KeyLane>,
    gate: RequestGate,
    events: Events,
    tracking: Tracking,
    spread: RequestSpread,
  ) {
    this.#node = node;
    this.#lanes = lanes;
    this.#gate = gate;
    this.#events = events;
    this.#tracking = tracking;
    this.#spread = spread;
  }

  /** Counts a request that has passed the gate, and returns its lane. */
  #admit(key: ByteString, options: RequestOptions): KeyLane {
    this.#spread.add(key);
    return laneOfKey(this.#lanes, key, options);
  }

  /** Counts a synchronous attempt only if it has a result. The caller otherwise makes a request. */
  #counted<T>(key: ByteString, result: T): T {
    if (result !== undefined) this.#spread.add(key);
    return result;
  }

  read(key: ByteString, options: RequestOptions, done: ReadDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('read', key, options, done, this.read.bind(this, key), undefined);
      return;
    }
    const callback = this.#events.wrapRead(key, options, done);
    const { requests } = this.#admit(key, options);
    requests.reads.readWhole(
      key,
      options,
      this.#tracking.hasClients ? this.#tracking.wrapRead(key, callback) : callback,
    );
  }

  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('read', key, options, done, this.readVersions.bind(this, key), undefined);
      return;
    }
    const tracking = this.#tracking;
    const { requests } = this.#admit(key, options);
    requests.reads.readWholeVersions(
      key,
      options,
      tracking.hasClients ? tracking.wrapVersionsRead(key, done) : done,
    );
  }

  readCollection(
    key: ByteString,
    options: RequestOptions,
    done: CollectionDone,
    mayBeClosed?: boolean,
  ): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold(
        'read',
        key,
        options,
        done,
        (left, then) => this.readCollection(key, left, then, mayBeClosed),
        undefined,
      );
      return;
    }
    const callback = this.#tracking.hasClients ? this.#tracking.wrapCollectionRead(key, done) : done;
    this.#admit(key, options).requests.reads.readCollection(key, options, callback, mayBeClosed);
  }

  readValues(key: ByteString, options: RequestOptions, done: ValuesDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('read', key, options, done, this.readValues.bind(this, key), undefined);
      return;
    }
    const callback = this.#tracking.hasClients ? this.#tracking.wrapCollectionRead(key, done) : done;
    this.#admit(key, options).requests.reads.readValues(key, options, callback);
  }

  joinBarrier(key: ByteString, options: RequestOptions): ReadBarrier | undefined {
    if (this.#gate.holds(key, options)) return undefined;
    return laneOfKey(this.#lanes, key, options).requests.reads.joinBarrier(key, options);
  }

  runBehindBarrier(
    key: ByteString,
    run: PreparedTransaction['run'],
    options: RequestOptions,
  ): UpdateReply | CodedError | undefined {
    if (this.#events.reportsMisses) return undefined;
    const lane = laneOfKey(this.#lanes, key, options);
    const mayRead = (each: ByteString): boolean =>
      !this.#gate.holds(each, options) && laneOfKey(this.#lanes, each, options) === lane;
    return this.#counted(key, lane.requests.reads.runBehindBarrier(key, run, options, mayRead));
  }

  readNow(
    key: ByteString,
    options: RequestOptions,
    isBrief = false,
    mayBlock = false,
  ): Row | null | undefined {
    if (this.#events.reportsMisses || this.#gate.holds(key, options)) return undefined;
    const { reads } = laneOfKey(this.#lanes, key, options).requests;
    return this.#counted(key, reads.readNow(key, options, isBrief, mayBlock));
  }

  writeNow(key: ByteString, body: RowBody, options: RequestOptions): WriteProgress | undefined {
    if (this.#events.classes !== 0 || this.#gate.holds(key, options)) return undefined;
    const { writes } = laneOfKey(this.#lanes, key, options).requests;
    return this.#counted(key, writes.writeNow(key, body, options));
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('write', key, options, done, this.write.bind(this, key, body), undefined);
      return;
    }
    const { quorums, requests } = this.#admit(key, options);
    const counted = this.#gate.counted(done);
    quorums.reads.copies.invalidate(key);
    if (this.#events.classes !== 0) this.#events.write(this.#node, key, body, options, counted);
    else requests.writes.write(key, body, options, false, counted);
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    const { quorums, requests, transactions, keyspace } = laneOfKey(this.#lanes, key, options);
    const isWrite = options.isReadOnly !== true;
    if (!this.#gate.isOpen && this.#gate.holdsAny(transactions.keysOf(key, operation, args), options)) {
      this.#gate.hold(
        isWrite ? 'write' : 'read',
        key,
        options,
        done,
        this.update.bind(this, key, operation, args),
        null,
        undefined,
      );
      return;
    }
    this.#spread.add(key, options.commandCount);
    if (isWrite) quorums.reads.copies.invalidate(key);
    const counted = isWrite || options.wait !== undefined ? this.#gate.counted(done, options.wait) : done;
    if (options.flushes === undefined) requests.updates.update(key, operation, args, options, false, counted);
    else keyspace.flushes.update(key, operation, args, options, counted);
  }

  get copiedKeys(): readonly ByteString[] {
    const { siteLane, clusterLane } = this.#lanes;
    return (siteLane ?? clusterLane).quorums.reads.copies.keys;
  }

  groupOf(key: ByteString, options: RequestOptions): number {
    const { groups, n } = this.#lanes.clusterLane;
    const { policies } = this.#lanes.clusterLane.node;
    const policy = policies.expectedOf(key, options.policy);
    if (!readsThroughLog(policy, n)) return -1;
    const { layout } = groups;
    if (layout.groups.size === 1) return 1;
    const { sites, plans } = laneOfKey(this.#lanes, key, options);
    return layout.ownerOf((sites?.plans.preferred(key, policy) ?? plans).of(slotOf(key)))?.number ?? -1;
  }

  admitExcess(key: ByteString, bytes: number, excessBytesMax: number): boolean {
    const { plans } = this.#lanes.clusterLane;
    const { capacity } = this.#lanes.clusterLane.node;
    return capacity.admitExcess(plans.of(rowKeySlot(rowKeyOf(key))), bytes, excessBytesMax);
  }
}
