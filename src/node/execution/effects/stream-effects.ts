/** Expresses the change of a stream as commands, much as Redis does for its replicas and its append-only file. */

import type { ByteString } from '../../../base/bytes.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import type { Collection, ElementChange } from '../../../rows/collection.ts';
import {
  consumerOfName,
  entryOfName,
  groupOfPendingName,
  idOfName,
  idText,
  Stream,
  type StreamId,
} from '../../../rows/stream.ts';
import type { Argument, EffectWriter } from './effect-writer.ts';

/** @param isNew the stream did not exist before */
export function writeStreamEffects(
  out: EffectWriter,
  key: ByteString,
  values: Collection,
  changes: readonly ElementChange[],
  isNew: boolean,
): void {
  const stream = new Stream(values);
  // The first letter of a name gives its type (`src/rows/stream.ts`).
  const byType = Object.groupBy(
    changes.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    ({ name }) => name[0]!,
  );
  const { e: entries = [], m: metadata = [], g: groups = [], c: consumers = [], p: pending = [] } = byType;
  const added = entries.filter(({ before }) => before === undefined).map(({ name }) => name);
  const removed = entries.filter(({ after }) => after === undefined).map(({ name }) => idOfName(name));

  // XCLAIM skips an entry that has been deleted, so a new stream has such entries until their claims are made.
  const deletedPending = (isNew ? pending : [])
    .map(({ name }) => idOfName(name))
    .filter((id) => stream.range(id, id, 1).length === 0);
  const placeholders = new Set(deletedPending.map((id) => `e${id}`));
  for (const name of [...added, ...placeholders].sort()) {
    const fields = placeholders.has(name) ? ['', ''] : stream.fieldsOf(entryOfName(name));
    out.write(databaseOf(key), 'XADD', [keyInDatabase(key), idText(idOfName(name)), ...fields]);
  }
  if (isNew && added.length + placeholders.size === 0) out.command('XADD', key, 'MAXLEN', 0, '0-1', '', '');

  writeGroups(out, key, stream, groups, consumers, pending);

  // XDEL raises the greatest deleted id, and trimming does not.
  const hasNewMetadata = metadata.some(({ name }) => name === 'm');
  const isTrimmed = !hasNewMetadata && removed.length > 0 && isBelowAll(stream, removed.at(-1)!);
  if (isTrimmed) out.command('XTRIM', key, 'MAXLEN', stream.length);
  else out.commands('XDEL', key, [...removed, ...[...placeholders].map(idOfName)].map(idText));
  // An entry that its own command has trimmed leaves a trace only in the metadata.
  if (hasNewMetadata || (metadata.length > 0 && added.length === 0)) {
    const { lastId, entriesAdded, maxDeletedId } = stream.metadata;
    out.command(
      'XSETID',
      key,
      idText(lastId),
      'ENTRIESADDED',
      entriesAdded,
      'MAXDELETEDID',
      idText(maxDeletedId),
    );
  }
}

function isBelowAll(stream: Stream, id: StreamId): boolean {
  return stream.length === 0 || id < stream.firstId;
}

function writeGroups(
  out: EffectWriter,
  key: ByteString,
  stream: Stream,
  groups: readonly ElementChange[],
  consumers: readonly ElementChange[],
  pending: readonly ElementChange[],
): void {
  const xgroup = (action: string, ...args: readonly Argument[]): void =>
    out.write(databaseOf(key), 'XGROUP', [action, keyInDatabase(key), ...args]);
  const destroyed = new Set<ByteString>();
  for (const { name: stored, before } of groups) {
    const name = stored.slice(1);
    const group = stream.group(name);
    if (group === undefined) {
      destroyed.add(name);
      xgroup('DESTROY', name);
    } else xgroup(before ? 'SETID' : 'CREATE', name, idText(group.lastId), 'ENTRIESREAD', group.entriesRead);
  }
  for (const { name, before, after } of consumers) {
    const { group, consumer } = consumerOfName(name);
    if (before === undefined) xgroup('CREATECONSUMER', group, consumer);
    else if (after === undefined && !destroyed.has(group)) xgroup('DELCONSUMER', group, consumer);
  }
  for (const [group, own] of Map.groupBy(pending, ({ name }) => groupOfPendingName(name))) {
    if (destroyed.has(group)) continue;
    const acknowledged: string[] = [];
    for (const { name, after } of own) {
      const id = idOfName(name);
      if (after === undefined) {
        acknowledged.push(idText(id));
        continue;
      }
      const { consumer, deliveredAt, deliveries } = stream.pendingOf(group, id)!;
      const options = ['TIME', deliveredAt, 'RETRYCOUNT', deliveries, 'FORCE', 'JUSTID'];
      out.command('XCLAIM', key, group, consumer, 0, idText(id), ...options);
    }
    out.commands('XACK', key, acknowledged, group);
  }
}
