/**
 * Keyspace notifications, as configured by `notify-keyspace-events`.
 *
 * The node that received a request publishes its events once it has succeeded. Each event is thus published
 * once, not once per replica, and never for a failed request. Events are derived from the reply, so writes
 * are no slower. Only `new` events (class `n`) make a write read the key first, at the slot's coordinator.
 *
 * Expiry is not caused by a request; see `expiry-watcher.ts`.
 */

import { type ByteString, byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import type { Storage } from '../../ports/storage.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import type { RowKey } from '../../rows/key.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../rows/row.ts';
import type {
  ReadDone,
  RequestOptions,
  TransactionFunction,
  UpdateDone,
  UpdateFunction,
  UpdateReply,
  WriteDone,
} from '../api/api.ts';
import {
  EVENTS_BY_KEY,
  EVENTS_BY_NAME,
  EVENTS_EXPIRED,
  EVENTS_METADATA_KEY,
  EVENTS_MISS,
  EVENTS_NEW,
  eventClassesOf,
  eventClassOf,
} from '../api/events.ts';
import type { NodeOptions } from '../api/options.ts';
import { type PubSubApi, TOPIC_CHANNEL } from '../api/pubsub.ts';
import type { Policies } from '../requests/policies.ts';
import type { Requests } from '../requests/requests.ts';
import { isSiblingsPolicy } from '../requests/visible-value.ts';
import type { NodeContext } from '../shared/context.ts';
import { ExpiryWatcher } from './expiry-watcher.ts';

/**
 * The transaction that executes one update and also reports whether it created the key. Its name is sent to
 * peers.
 */
const detectNewName = '@looking';

type Updates = ReadonlyMap<string, UpdateFunction | TransactionFunction>;

/**
 * Its arguments are the key, the update's name and the update's arguments. For a plain write the name is
 * empty, followed by the value, expiry time and kind.
 */
function detectNewTransaction(updates: Updates): readonly [string, TransactionFunction] {
  const run: TransactionFunction['run'] = (view, [key, operation, ...args]) => {
    const own = byteString(key!);
    const current = view.get(own);
    const name = byteString(operation!);
    const context = { key: own, wall: view.wall, contextOf: () => view.versions(own).context };
    const update = updates.get(name) as UpdateFunction | undefined;
    const { reply, body, isNew } = update?.(current, args, context) ?? plainWrite(args);
    if (body !== undefined) view.put(own, body, isNew === true);
    const isCreated = current === undefined && body !== undefined && body.kind !== KIND_TOMBSTONE;
    return [isCreated ? 1 : 0, reply];
  };
  return [detectNewName, { keysOf: ([key]) => [byteString(key!)], run }];
}

function plainWrite([value, expireAt, kind]: readonly Uint8Array[]): ReturnType<UpdateFunction> {
  const numbers = [expireAt, kind].map((bytes) => Number(byteString(bytes!)));
  return { reply: null, body: { kind: numbers[1]!, value: value!, expireAt: numbers[0]! }, isNew: true };
}

/** Extends a node's updates with the transaction that `new` events need. */
export function withEventTransactions(updates: Updates): Pick<Updates, 'get'> {
  const own = new Map([detectNewTransaction(updates)]);
  return { get: (name) => updates.get(name) ?? own.get(name) };
}

export interface KeyEventsDependencies {
  readonly context: NodeContext;
  readonly storage: Storage;
  readonly requests: Requests;
  readonly policies: Policies;
  readonly pubsub: Pick<PubSubApi, 'publish'>;
  readonly options: Pick<NodeOptions, 'updates' | 'eventsOf' | 'events'>;
}

export class KeyEvents {
  readonly #deps: KeyEventsDependencies;
  /** The enabled event classes; 0 if notifications are off. */
  classes = 0;
  #expiry: ExpiryWatcher | undefined = undefined;

  constructor(deps: KeyEventsDependencies) {
    this.#deps = deps;
    deps.policies.onMetadata((metadata) => this.#configure(metadata));
  }

  #configure(metadata: ReadonlyMap<ByteString, Uint8Array>): void {
    const entry = metadata.get(EVENTS_METADATA_KEY);
    const classes =
      entry === undefined ? (this.#deps.options.events ?? 0) : (eventClassesOf(utf8Text(entry)) ?? 0);
    this.classes = (classes & (EVENTS_BY_KEY | EVENTS_BY_NAME)) === 0 ? 0 : classes;
    if ((this.classes & EVENTS_EXPIRED) === 0) this.#expiry = undefined;
    else if (this.#expiry === undefined) {
      const { context, storage, requests } = this.#deps;
      const notify = (key: ByteString): void => this.publish(key, 'expired');
      this.#expiry = new ExpiryWatcher(context, storage, requests.reads, notify);
    }
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#expiry?.rowChanged(rowKey);
  }

  tick(now: number): void {
    this.#expiry?.tick(now);
  }

  /** See `KeysApi.notifyKeyspaceEvent`. */
  publish(key: ByteString, event: string): void {
    const { classes } = this;
    if ((classes & eventClassOf(event)) === 0) return;
    const { pubsub } = this.#deps;
    const [database, own] = [databaseOf(key), keyInDatabase(key)];
    if ((classes & EVENTS_BY_KEY) !== 0) {
      pubsub.publish(TOPIC_CHANNEL, `__keyspace@${database}__:${own}`, bytesOf(event), () => {});
    }
    if ((classes & EVENTS_BY_NAME) !== 0) {
      pubsub.publish(TOPIC_CHANNEL, `__keyevent@${database}__:${event}`, bytesOf(own), () => {});
    }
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
  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    const { requests, policies } = this.#deps;
    const written: WriteDone = (error, progress) => {
      if (error === undefined && options.isSilent !== true) {
        this.publish(key, body.kind === KIND_TOMBSTONE ? 'del' : 'set');
        if (body.expireAt > 0) this.publish(key, 'expire');
      }
      done(error, progress);
    };
    // A sibling is written without reading the others.
    const isSibling = options.context !== undefined || isSiblingsPolicy(policies.of(key, options.policy));
    if (isSibling || !this.#detectsNewKeys) requests.writes.write(key, body, options, false, written);
    else {
      const args = [body.value, bytesOf(String(body.expireAt)), bytesOf(String(body.kind))];
      this.#updateDetectingNew(key, '', args, options, (error, _, progress) => written(error, progress));
    }
  }

  /** See `KeysApi.update`. */
  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    const { requests, context, options: own } = this.#deps;
    const updated: UpdateDone = (error, reply, progress) => {
      if (error === undefined && options.isSilent !== true) {
        const events = own.eventsOf?.(operation, args, reply, progress !== undefined, context.wall());
        for (const event of events ?? []) this.publish(key, event);
      }
      done(error, reply, progress);
    };
    const isPlain = typeof own.updates.get(operation) === 'function';
    if (isPlain && this.#detectsNewKeys) this.#updateDetectingNew(key, operation, args, options, updated);
    else requests.updates.update(key, operation, args, options, false, updated);
  }

  get #detectsNewKeys(): boolean {
    return (this.classes & EVENTS_NEW) !== 0;
  }

  #updateDetectingNew(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    const all = [bytesOf(key), bytesOf(operation), ...args];
    this.#deps.requests.updates.update(key, detectNewName, all, options, false, (error, reply, progress) => {
      const [isNew, own] = error === undefined ? (reply as readonly UpdateReply[]) : [0, null];
      if (Number(isNew) === 1 && options.isSilent !== true) this.publish(key, 'new');
      done(error, own!, progress);
    });
  }
}
