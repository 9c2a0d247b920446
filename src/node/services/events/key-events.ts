/**
 * Keyspace notifications, as configured by `notify-keyspace-events`.
 *
 * The node that received a request publishes its events once it has succeeded. Each event is thus published
 * once, not once per replica, and never for a failed request. The events of reads and blind writes are named
 * here, and a transaction returns its own with its reply. Only `new` events (class `n`) make a write read the
 * key first, at its leader or coordinator.
 *
 * Expiry is not caused by a request; see `expiry-watcher.ts` and `expiry-backlog.ts`. Expired fields are reported by the
 * leader or coordinator of the write that removes them.
 */

import { type ByteReader, type ByteString, bytesOf } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { isSiblingsPolicy } from '../../../policy/policy.ts';
import type { Storage } from '../../../ports/storage.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeyUserKey } from '../../../rows/key.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../../rows/row.ts';
import { readExpiryMessage } from '../../../wire/expiry-messages.ts';
import { FAMILY_EXPIRY } from '../../../wire/messages.ts';
import type { KeysApi, ReadDone, RequestOptions, WriteDone } from '../../api/api.ts';
import {
  EVENTS_BY_KEY,
  EVENTS_BY_NAME,
  EVENTS_EXPIRED,
  EVENTS_MISS,
  EVENTS_NEW,
  eventClassesIn,
  eventClassOf,
} from '../../api/events.ts';
import type { NodeOptions } from '../../api/options.ts';
import { type PubSubApi, TOPIC_CHANNEL } from '../../api/pubsub.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { EVICT_KEY_NAME, evictKeyArguments } from '../../execution/transactions/evict-key.ts';
import type { Requests } from '../../requests/requests.ts';
import type { EventsContext } from './dependencies.ts';
import type { NotifyExpiry } from './expiry-backlog.ts';
import { ExpiryWatcher } from './expiry-watcher.ts';

export interface KeyEventsDependencies {
  readonly context: EventsContext;
  readonly storage: Storage;
  /** Returns the requests of the lane that serves a key. */
  readonly requestsOf: (key: ByteString, options: RequestOptions) => Requests;
  readonly policies: Policies;
  readonly pubsub: Pick<PubSubApi, 'publish'>;
  readonly options: Pick<NodeOptions, 'writeAsUpdate'>;
}

export class KeyEvents implements FamilyHandler {
  readonly family: number = FAMILY_EXPIRY;
  readonly #deps: KeyEventsDependencies;
  /** The enabled event classes; 0 if notifications are off. */
  classes = 0;
  #expiry: ExpiryWatcher | undefined = undefined;
  #feedGeneration = 0;

  constructor(deps: KeyEventsDependencies) {
    this.#deps = deps;
    deps.policies.onMetadata((metadata) => this.#configure(metadata));
  }

  #configure(metadata: ReadonlyMap<ByteString, Uint8Array>): void {
    const classes = eventClassesIn(metadata);
    this.classes = (classes & (EVENTS_BY_KEY | EVENTS_BY_NAME)) === 0 ? 0 : classes;
    const { isOn, generation } = this.#deps.policies.feed;
    // A snapshot may hold keys that expired before the feed began, so those need a record too.
    if (isOn && generation !== this.#feedGeneration) this.#expiry?.scanAgain();
    this.#feedGeneration = generation;
    if ((this.classes & EVENTS_EXPIRED) === 0 && !isOn) this.#expiry = undefined;
    else if (this.#expiry === undefined) {
      const { context, storage, requestsOf } = this.#deps;
      const reads: Pick<Requests['reads'], 'readVersions'> = {
        readVersions: (key, options, done) => requestsOf(key, options).reads.readVersions(key, options, done),
      };
      this.#expiry = new ExpiryWatcher(context, storage, reads, this.#expired);
    }
  }

  /** Has the change feed record an expiry, and publishes its event. */
  readonly #expired: NotifyExpiry = (key, done, needsEvent) => {
    const { policies } = this.#deps;
    const publish = (then: typeof done): void =>
      needsEvent && (this.classes & EVENTS_EXPIRED) !== 0 ? this.#send(key, 'expired', then) : then(true);
    if (policies.isInFeed(key)) this.#record(key, (isRecorded) => (isRecorded ? publish(done) : done(false)));
    // The feed may begin meanwhile, and its scan skips a key that is being reported.
    else
      publish((hasArrived) =>
        hasArrived && policies.isInFeed(key) ? this.#record(key, done) : done(hasArrived),
      );
  };

  /** It fails also if the leader's clock is behind, so that the key is still alive there. */
  #record(key: ByteString, done: (isRecorded: boolean) => void): void {
    const args = evictKeyArguments(bytesOf(key), 'gone', true);
    const options = { commandCount: 0 };
    const { updates } = this.#deps.requestsOf(key, options);
    updates.update(key, EVICT_KEY_NAME, args, options, false, (error, reply) =>
      done(error === undefined && reply === 1),
    );
  }

  /**
   * Call it before expired rows are removed. Returns true while the change feed may lack the expiry of a stored key that this node has
   * yet to find. Such a row must stay.
   */
  needsExpiredRows(): boolean {
    this.#expiry?.noticeChanges();
    return this.#deps.policies.feed.isOn && this.#expiry?.hasScanned !== true;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#expiry?.rowChanged(rowKey);
  }

  tick(now: number): void {
    this.#expiry?.tick(now);
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    const message = readExpiryMessage(type, reader, (rowKey) => isRowKey(rowKey) && isHeadKey(rowKey));
    this.#expiry?.backlog.receive(link.member.id, message);
  }

  livenessChanged(link: Link): void {
    if (link.live) this.#expiry?.backlog.peerReturned(link.member.id);
  }

  peerRestarted(link: Link): void {
    this.#expiry?.backlog.peerReturned(link.member.id);
  }

  topologyChanged(): void {
    for (const { member } of this.#deps.context.links.all()) this.#expiry?.backlog.shareWith(member.id);
  }

  /** See `KeysApi.notifyKeyspaceEvent`. */
  publish(key: ByteString, event: string): void {
    if ((this.classes & eventClassOf(event)) !== 0) this.#send(key, event);
  }

  /** See `Collections.onFieldsExpired`. If the write fails, the fields have expired all the same, and a later one repeats this. */
  fieldsExpired(head: RowKey, areLast: boolean): void {
    const key = rowKeyUserKey(head);
    this.publish(key, 'hexpired');
    if (areLast) this.publish(key, 'del');
  }

  /**
   * Publishes an event on the enabled channels.
   * @param done given if the caller repeats an event that may not have arrived
   */
  #send(key: ByteString, event: string, done?: (hasArrived: boolean) => void): void {
    const { pubsub } = this.#deps;
    const database = databaseOf(key);
    const own = keyInDatabase(key);
    const isByKey = (this.classes & EVENTS_BY_KEY) !== 0;
    const isByName = (this.classes & EVENTS_BY_NAME) !== 0;
    let left = Number(isByKey) + Number(isByName);
    let hasArrived = true;
    const published = (error: CodedError | undefined, _receivers: number, isInDoubt = false): void => {
      hasArrived &&= error === undefined && !isInDoubt;
      if (--left === 0) done?.(hasArrived);
    };
    const isRepeated = done !== undefined;
    if (isByKey)
      pubsub.publish(TOPIC_CHANNEL, `__keyspace@${database}__:${own}`, bytesOf(event), published, isRepeated);
    if (isByName)
      pubsub.publish(TOPIC_CHANNEL, `__keyevent@${database}__:${event}`, bytesOf(own), published, isRepeated);
  }

  /** True if `keymiss` events are enabled. */
  get reportsMisses(): boolean {
    return (this.classes & EVENTS_MISS) !== 0;
  }

  /** Wraps a read's callback to publish `keymiss` if the key is absent. */
  wrapRead(key: ByteString, { isSilent }: RequestOptions, done: ReadDone): ReadDone {
    if (!this.reportsMisses || isSilent === true) return done;
    return (error, row) => {
      if (error === undefined && row === undefined) this.publish(key, 'keymiss');
      done(error, row);
    };
  }

  /** See `KeysApi.write`. */
  write(node: KeysApi, key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    const { requestsOf, options: own } = this.#deps;
    if (own.writeAsUpdate !== undefined && this.#mayEmitNew(key, body, options)) {
      own.writeAsUpdate(node, key, body, options, done);
      return;
    }
    requestsOf(key, options).writes.write(key, body, options, false, (error, progress) => {
      if (error === undefined && options.isSilent !== true) {
        this.publish(key, body.kind === KIND_TOMBSTONE ? 'del' : 'set');
        if (body.expireAt > 0) this.publish(key, 'expire');
      }
      done(error, progress);
    });
  }

  #mayEmitNew(key: ByteString, body: RowBody, { isSilent, context, policy }: RequestOptions): boolean {
    if ((this.classes & EVENTS_NEW) === 0 || isSilent === true || body.kind === KIND_TOMBSTONE) return false;
    // A sibling is written without reading the others.
    return context === undefined && !isSiblingsPolicy(this.#deps.policies.of(key, policy));
  }
}
