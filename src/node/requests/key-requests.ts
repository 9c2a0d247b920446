/**
 * The first step of every key request from a client of this node. A request waits here while the policy of its key is being
 * switched. Then keyspace events, client tracking and the copies of hot keys learn of it, and its lane runs it (`requests/`).
 * `NodeApi` describes the methods.
 */

import type { ByteString } from '../../base/bytes.ts';
import { readsThroughLog } from '../../policy/policy.ts';
import { slotOf } from '../../ring/slots.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { Row, RowBody } from '../../rows/row.ts';
import type {
  CollectionDone,
  KeysApi,
  ReadDone,
  RequestOptions,
  UpdateDone,
  ValuesDone,
  VersionsDone,
  WriteDone,
  WriteProgress,
} from '../api/api.ts';
import type { ReadBarrier } from '../api/read-barrier.ts';
import type { RequestGate } from '../cluster/policies/request-gate.ts';
import type { KeyEvents } from '../services/events/key-events.ts';
import type { TrackingHandler } from '../services/tracking/tracking-handler.ts';
import type { Lanes } from '../assembly/lanes.ts';
import type { Jobs } from '../assembly/services.ts';

export class KeyRequests {
  readonly #node: KeysApi;
  readonly #lanes: Lanes;
  readonly #gate: RequestGate;
  readonly #events: KeyEvents;
  readonly #tracking: TrackingHandler;

  /** @param node see `NodeOptions.writeAsUpdate` */
  constructor(node: KeysApi, lanes: Lanes, jobs: Jobs) {
    this.#node = node;
    this.#lanes = lanes;
    this.#gate = jobs.policyHandler.gate;
    this.#events = jobs.events;
    this.#tracking = jobs.tracking;
  }

  read(key: ByteString, options: RequestOptions, done: ReadDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('read', key, options, done, this.read.bind(this, key), undefined);
      return;
    }
    const callback = this.#events.wrapRead(key, options, done);
    const { requests } = this.#lanes.laneOf(key, options);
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
    const { requests } = this.#lanes.laneOf(key, options);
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
    this.#lanes.laneOf(key, options).requests.reads.readCollection(key, options, callback, mayBeClosed);
  }

  readValues(key: ByteString, options: RequestOptions, done: ValuesDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('read', key, options, done, this.readValues.bind(this, key), undefined);
      return;
    }
    const callback = this.#tracking.hasClients ? this.#tracking.wrapCollectionRead(key, done) : done;
    this.#lanes.laneOf(key, options).requests.reads.readValues(key, options, callback);
  }

  joinBarrier(key: ByteString, options: RequestOptions): ReadBarrier | undefined {
    if (this.#gate.holds(key, options)) return undefined;
    return this.#lanes.laneOf(key, options).requests.reads.joinBarrier(key, options);
  }

  readNow(
    key: ByteString,
    options: RequestOptions,
    isBrief = false,
    mayBlock = false,
  ): Row | null | undefined {
    if (this.#events.reportsMisses || this.#gate.holds(key, options)) return undefined;
    return this.#lanes.laneOf(key, options).requests.reads.readNow(key, options, isBrief, mayBlock);
  }

  writeNow(key: ByteString, body: RowBody, options: RequestOptions): WriteProgress | undefined {
    if (this.#events.classes !== 0 || this.#gate.holds(key, options)) return undefined;
    return this.#lanes.laneOf(key, options).requests.writes.writeNow(key, body, options);
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    if (this.#gate.holds(key, options)) {
      this.#gate.hold('write', key, options, done, this.write.bind(this, key, body), undefined);
      return;
    }
    const { quorums, requests } = this.#lanes.laneOf(key, options);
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
    const { quorums, requests, transactions, keyspace } = this.#lanes.laneOf(key, options);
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
    const { policies, groups, n } = this.#lanes.clusterLane;
    const policy = policies.expectedOf(key, options.policy);
    if (!readsThroughLog(policy, n)) return -1;
    const { layout } = groups;
    if (layout.groups.size === 1) return 1;
    const { sites, plans } = this.#lanes.laneOf(key, options);
    return layout.ownerOf((sites?.preferred(key, policy) ?? plans).of(slotOf(key)))?.number ?? -1;
  }

  admitExcess(key: ByteString, bytes: number, excessBytesMax: number): boolean {
    const { capacity, plans } = this.#lanes.clusterLane;
    return capacity.admitExcess(plans.of(rowKeySlot(rowKeyOf(key))), bytes, excessBytesMax);
  }
}
