/** Reads the cluster's data in the form of `sim/oracles/changes/replica-model.ts`: with the commands of a client, or from a snapshot. */

import { byteString } from '../../src/base/bytes.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { ALL_DATABASES } from '../../src/ring/databases.ts';
import type { Collection } from '../../src/rows/collection.ts';
import { documentOf } from '../../src/rows/document.ts';
import { scoreOfValue } from '../../src/rows/entry-index.ts';
import { KIND_HASH, KIND_JSON, KIND_LIST, KIND_SET, KIND_STREAM } from '../../src/rows/names.ts';
import type { SnapshotKey } from '../../src/rows/snapshot-key.ts';
import { ID_MAX, ID_MIN, idText, Stream } from '../../src/rows/stream.ts';
import { documentOfText } from '../oracles/changes/document-model.ts';
import {
  type Dataset,
  type Entry,
  type Member,
  partsOf,
  scoreOf,
  storeKeyOf,
  type Value,
} from '../oracles/changes/replica-model.ts';
import { type ConsumerGroup, emptyStream, type StreamValue } from '../oracles/changes/stream-model.ts';
import { finalTimeoutMsOf, type Plan } from '../plans/plan-types.ts';
import type { CommandLine, Reply } from '../world/resp.ts';
import { type Client, describeCall } from './client.ts';

export const READS_BY_TYPE: Readonly<Record<string, (key: string) => CommandLine>> = {
  string: (key) => ['GET', key],
  list: (key) => ['LRANGE', key, '0', '-1'],
  hash: (key) => ['HGETALL', key],
  set: (key) => ['SMEMBERS', key],
  zset: (key) => ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
  stream: (key) => ['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0'],
  'ReJSON-RL': (key) => ['JSON.GET', key],
};

/** A read has failed, perhaps because its key expired in between. */
export class ReadFailure extends Error {}

/**
 * Reads the keys that `isWanted` accepts. The result is one state only if nothing changes meanwhile.
 * @throws ReadFailure
 */
export function readDataset(client: Client, plan: Plan, isWanted: (key: string) => boolean): Dataset {
  const { present } = client.cluster;
  const concurrency = plan.requestsMax < 100 ? 1 : 32;
  /** Sends one command for each key, and returns the replies. */
  const ask = (
    storeKeys: readonly string[],
    commandOf: (key: string, storeKey: string) => CommandLine,
  ): Map<string, Reply> => {
    const replies: Map<string, Reply> = new Map();
    for (let from = 0; from < storeKeys.length; from += concurrency) {
      const some = storeKeys.slice(from, from + concurrency);
      const calls = some.map((storeKey, at) => {
        const { database, key } = partsOf(storeKey);
        const commands = [['SELECT', String(database)], commandOf(key, storeKey)];
        return client.send(present[(from + at) % present.length]!, commands, finalTimeoutMsOf(plan));
      });
      client.settle(calls);
      for (const [at, call] of calls.entries()) {
        if (call.reply === undefined || call.reply instanceof ErrorReply)
          throw new ReadFailure(`${describeCall(call)} got ${call.error?.text ?? 'no reply'}`);
        replies.set(some[at]!, call.reply);
      }
    }
    return replies;
  };
  const listings = ask(
    ALL_DATABASES.map((database) => storeKeyOf(database, '*')),
    (pattern) => ['KEYS', pattern],
  );
  const listed = [...listings].flatMap(([pattern, keys]) =>
    (keys as string[]).filter(isWanted).map((key) => storeKeyOf(partsOf(pattern).database, key)),
  );
  const types = ask(listed, (key) => ['TYPE', key]) as Map<string, string>;
  const keys = listed.filter((key) => types.get(key) !== 'none');
  const expiries = ask(keys, (key) => ['PEXPIRETIME', key]);
  const replies = ask(keys, (key, storeKey) => READS_BY_TYPE[types.get(storeKey)!]!(key));
  const fieldsOf = (key: string): string[] => pairsOf(replies.get(key)!).map(([field]) => field);
  const fieldExpiries = ask(
    keys.filter((key) => types.get(key) === 'hash' && fieldsOf(key).length > 0),
    (key, storeKey) => [
      'HPEXPIRETIME',
      key,
      'FIELDS',
      String(fieldsOf(storeKey).length),
      ...fieldsOf(storeKey),
    ],
  );
  return new Map(
    keys.map((key) => {
      const value = valueOfReply(
        types.get(key)!,
        replies.get(key)!,
        (fieldExpiries.get(key) ?? []) as number[],
      );
      return [key, { value, expireAt: Math.max(0, Number(expiries.get(key))) }];
    }),
  );
}

function pairsOf(reply: Reply): [string, Reply][] {
  const items = reply as readonly Reply[];
  return items.flatMap((name, at) =>
    at % 2 === 0 ? [[String(name), items[at + 1]!] as [string, Reply]] : [],
  );
}

export function valueOfReply(type: string, reply: Reply, fieldExpiries: readonly number[]): Value {
  if (type === 'string') return { type, text: String(reply) };
  if (type === 'list') return { type, items: reply as string[] };
  if (type === 'stream') return streamOfReply(reply);
  if (type === 'ReJSON-RL') return documentOfText(String(reply));
  const pairs = type === 'set' ? (reply as string[]).map((member) => [member, ''] as const) : pairsOf(reply);
  const members = pairs.map(([name, value], at): [string, Member] => [
    name,
    {
      value: type === 'zset' ? scoreOf(String(value)) : String(value),
      expireAt: Math.max(0, fieldExpiries[at] ?? 0),
    },
  ]);
  return { type: type as 'hash' | 'set' | 'zset', members: new Map(members) };
}

function streamOfReply(reply: Reply): StreamValue {
  const info = Object.fromEntries(pairsOf(reply));
  const mapsOf = (list: Reply | undefined) =>
    (list as Reply[]).map((each) => Object.fromEntries(pairsOf(each)));
  const groups = mapsOf(info.groups).map((group): [string, ConsumerGroup] => [
    String(group.name),
    {
      lastId: String(group['last-delivered-id']),
      entriesRead: Number(group['entries-read'] ?? -1),
      consumers: new Set(mapsOf(group.consumers).map(({ name }) => String(name))),
      pending: new Map(
        (group.pending as [string, string, number, number][]).map(
          ([id, consumer, deliveredAt, deliveries]) => [id, { consumer, deliveredAt, deliveries }],
        ),
      ),
    },
  ]);
  return {
    ...emptyStream(),
    entries: new Map(info.entries as [string, string[]][]),
    lastId: String(info['last-generated-id']),
    maxDeletedId: String(info['max-deleted-entry-id']),
    entriesAdded: Number(info['entries-added']),
    groups: new Map(groups),
  };
}

export function entryOfSnapshotKey({ content, expireAt }: SnapshotKey): Entry {
  const value: Value =
    content instanceof Uint8Array
      ? { type: 'string', text: byteString(content) }
      : valueOfCollection(content);
  return { value, expireAt };
}

function valueOfCollection(collection: Collection): Value {
  const { kind } = collection;
  if (kind === KIND_STREAM) return valueOfStream(new Stream(collection));
  if (kind === KIND_JSON) return documentOfText(byteString(documentOf(collection)!));
  const elements = [...collection.names()].map((name) => [name, collection.get(name)!] as const);
  if (kind === KIND_LIST) return { type: 'list', items: elements.map(([, { value }]) => byteString(value)) };
  const type = kind === KIND_HASH ? 'hash' : kind === KIND_SET ? 'set' : 'zset';
  const members = elements.map(([name, element]): [string, Member] => {
    if (type === 'hash') return [name, { value: byteString(element.value), expireAt: element.expireAt }];
    return [name, { value: type === 'set' ? '' : String(scoreOfValue(element)), expireAt: 0 }];
  });
  return { type, members: new Map(members) };
}

function valueOfStream(stream: Stream): StreamValue {
  const groups = stream.groups().map((name): [string, ConsumerGroup] => [
    name,
    {
      lastId: idText(stream.group(name)!.lastId),
      entriesRead: stream.group(name)!.entriesRead,
      consumers: new Set(stream.consumers(name)),
      pending: new Map(
        stream
          .pendingFrom(name, ID_MIN)
          .map(({ id, consumer, deliveredAt, deliveries }) => [
            idText(id),
            { consumer, deliveredAt, deliveries },
          ]),
      ),
    },
  ]);
  const { lastId, maxDeletedId, entriesAdded } = stream.metadata;
  const entries = stream.range(ID_MIN, ID_MAX);
  return {
    ...emptyStream(),
    entries: new Map(
      entries.map((entry) => [idText(entry.id), stream.fieldsOf(entry).map((field) => byteString(field))]),
    ),
    lastId: idText(lastId),
    maxDeletedId: idText(maxDeletedId),
    entriesAdded,
    groups: new Map(groups),
  };
}
