/** Expresses the change of a stream as commands, much as Redis does for its replicas and its append-only file. */

import type { ByteString } from '../../../base/bytes.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import type { Collection, ElementChange } from '../../../rows/collection.ts';
import {
  consumerOfName,
  entryOfName,
  type Group,
  groupOfPendingName,
  ID_MIN,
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
  const gone = [...removed, ...[...placeholders].map(idOfName)];
  const inside = gone.filter((id) => !isBelowAll(stream, id));
  out.commands('XDEL', key, inside.map(idText));
  if (inside.length < gone.length) out.command('XTRIM', key, 'MAXLEN', stream.length);

  // A trim with ACKED also removes entries inside the stream. XSETID undoes what their XDEL has raised, but it ignores the id 0-0.
  const isRaised = inside.length > 0 && inside.toSorted().at(-1)! > stream.metadata.maxDeletedId;
  // An entry that its own command has trimmed, or that was trimmed before the stream was copied, leaves a trace only in the metadata.
  const isImplied =
    !metadata.some(({ name }) => name === 'm') &&
    (added.length === 0
      ? !isNew && metadata.length === 0
      : !isNew || stream.metadata.entriesAdded === added.length);
  if (isImplied && !isRaised) return;
  const { lastId, entriesAdded, maxDeletedId } = stream.metadata;
  const deleted = isRaised && maxDeletedId === ID_MIN ? '0-1' : idText(maxDeletedId);
  const counts = ['ENTRIESADDED', entriesAdded, 'MAXDELETEDID', deleted];
  out.command('XSETID', key, idText(lastId), ...counts);
  // Redis limits the entries that a group has read to those added so far, which XSETID has only now restored.
  for (const name of isNew ? stream.groups() : [])
    writePosition(out, key, 'SETID', name, stream.group(name)!);
}

function writeXgroup(out: EffectWriter, key: ByteString, action: string, ...args: readonly Argument[]): void {
  out.write(databaseOf(key), 'XGROUP', [action, keyInDatabase(key), ...args]);
}

function writePosition(
  out: EffectWriter,
  key: ByteString,
  action: string,
  name: ByteString,
  group: Group,
): void {
  writeXgroup(out, key, action, name, idText(group.lastId), 'ENTRIESREAD', group.entriesRead);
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
  const destroyed = new Set<ByteString>();
  for (const { name: stored, before } of groups) {
    const name = stored.slice(1);
    const group = stream.group(name);
    if (group === undefined) {
      destroyed.add(name);
      writeXgroup(out, key, 'DESTROY', name);
    } else writePosition(out, key, before ? 'SETID' : 'CREATE', name, group);
  }
  for (const { name, before, after } of consumers) {
    const { group, consumer } = consumerOfName(name);
    if (before === undefined) writeXgroup(out, key, 'CREATECONSUMER', group, consumer);
    else if (after === undefined && !destroyed.has(group))
      writeXgroup(out, key, 'DELCONSUMER', group, consumer);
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
