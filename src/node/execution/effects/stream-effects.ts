/** Expresses the change of a stream as commands, much as Redis does for its replicas and its append-only file. */

import type { ByteString } from '../../../base/bytes.ts';
import { filterInSteps, forEachInSteps, type Steps, sortInSteps } from '../../../base/steps.ts';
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
export function* writeStreamEffects(
  out: EffectWriter,
  key: ByteString,
  values: Collection,
  changes: ElementChange[],
  isNew: boolean,
): Steps<void> {
  const stream = new Stream(values);
  // The first letter of a name gives its type (`src/rows/stream.ts`).
  const sorted = yield* sortInSteps(changes, (a, b) => (a.name < b.name ? -1 : 1));
  const byType = Object.fromEntries(yield* grouped(sorted, (name) => name[0]!));
  const { e: entries = [], m: metadata = [], g: groups = [], c: consumers = [], p: pending = [] } = byType;
  const added: ByteString[] = [];
  const gone: StreamId[] = [];
  yield* forEachInSteps(entries, ({ name, before, after }) => {
    if (before === undefined) added.push(name);
    else if (after === undefined) gone.push(idOfName(name));
  });

  // XCLAIM skips an entry that has been deleted, so a new stream has such entries until their claims are made.
  const placeholders = new Set<ByteString>();
  yield* forEachInSteps(isNew ? pending : [], ({ name }) => {
    const id = idOfName(name);
    if (stream.range(id, id, 1).length > 0 || placeholders.has(`e${id}`)) return;
    placeholders.add(`e${id}`);
    gone.push(id);
  });
  const names = yield* sortInSteps(added.concat([...placeholders]), (a, b) => (a < b ? -1 : 1));
  yield* forEachInSteps(names, (name) => {
    const fields = placeholders.has(name) ? ['', ''] : stream.fieldsOf(entryOfName(name));
    out.write(databaseOf(key), 'XADD', [keyInDatabase(key), idText(idOfName(name)), ...fields]);
  });
  if (isNew && names.length === 0) out.command('XADD', key, 'MAXLEN', 0, '0-1', '', '');

  yield* writeGroups(out, key, stream, groups, consumers, pending);

  // XDEL raises the greatest deleted id, and trimming does not.
  const inside = yield* filterInSteps(gone, (id) => !isBelowAll(stream, id));
  yield* out.commands('XDEL', key, inside, (id) => [idText(id)]);
  if (inside.length < gone.length) out.command('XTRIM', key, 'MAXLEN', stream.length);

  // A trim with ACKED also removes entries inside the stream. XSETID undoes what their XDEL has raised, but it ignores the id 0-0.
  const { lastId, entriesAdded, maxDeletedId } = stream.metadata;
  const isRaised = inside.some((id) => id > maxDeletedId);
  // An entry that its own command has trimmed, or that was trimmed before the stream was copied, leaves a trace only in the metadata.
  const isImplied =
    !metadata.some(({ name }) => name === 'm') &&
    (added.length === 0 ? !isNew && metadata.length === 0 : !isNew || entriesAdded === added.length);
  if (isImplied && !isRaised) return;
  const deleted = isRaised && maxDeletedId === ID_MIN ? '0-1' : idText(maxDeletedId);
  const counts = ['ENTRIESADDED', entriesAdded, 'MAXDELETEDID', deleted];
  out.command('XSETID', key, idText(lastId), ...counts);
  // Redis limits the entries that a group has read to those added so far, which XSETID has only now restored.
  for (const name of isNew ? stream.groups() : [])
    writePosition(out, key, 'SETID', name, stream.group(name)!);
}

function* grouped(
  changes: readonly ElementChange[],
  keyOf: (name: ByteString) => ByteString,
): Steps<Map<ByteString, ElementChange[]>> {
  const groups = new Map<ByteString, ElementChange[]>();
  yield* forEachInSteps(changes, (change) => void groups.getOrInsert(keyOf(change.name), []).push(change));
  return groups;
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

function* writeGroups(
  out: EffectWriter,
  key: ByteString,
  stream: Stream,
  groups: readonly ElementChange[],
  consumers: readonly ElementChange[],
  pending: readonly ElementChange[],
): Steps<void> {
  const destroyed = new Set<ByteString>();
  for (const { name: stored, before } of groups) {
    const name = stored.slice(1);
    const group = stream.group(name);
    if (group === undefined) {
      destroyed.add(name);
      writeXgroup(out, key, 'DESTROY', name);
    } else writePosition(out, key, before ? 'SETID' : 'CREATE', name, group);
  }
  yield* forEachInSteps(consumers, ({ name, before, after }) => {
    const { group, consumer } = consumerOfName(name);
    if (before === undefined) writeXgroup(out, key, 'CREATECONSUMER', group, consumer);
    else if (after === undefined && !destroyed.has(group))
      writeXgroup(out, key, 'DELCONSUMER', group, consumer);
  });
  for (const [group, own] of yield* grouped(pending, groupOfPendingName)) {
    if (destroyed.has(group)) continue;
    const acknowledged: StreamId[] = [];
    yield* forEachInSteps(own, ({ name, after }) => {
      const id = idOfName(name);
      if (after === undefined) return void acknowledged.push(id);
      const { consumer, deliveredAt, deliveries } = stream.pendingOf(group, id)!;
      const options = ['TIME', deliveredAt, 'RETRYCOUNT', deliveries, 'FORCE', 'JUSTID'];
      out.command('XCLAIM', key, group, consumer, 0, idText(id), ...options);
    });
    yield* out.commands('XACK', key, acknowledged, (id) => [idText(id)], group);
  }
}
