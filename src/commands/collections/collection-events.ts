/**
 * Emits the keyspace events of commands on collections. Each data type names its events in its metadata (`CommandSpec.event`).
 * Blocking commands need no names, because they execute their non-blocking counterparts.
 */

import type { Collection } from '../../rows/collection.ts';
import type { Call } from '../table/command.ts';

/** The state of a collection before a command. */
export interface CollectionBefore {
  readonly kind: number;
  readonly changes: number;
}

/** Returns the event for one key of a call. By default `XGROUP CREATE` emits `xgroup-create`, and an `-ASKING` variant its base name. */
function eventOf({ args, command: { spec, fullName } }: Call, keyIndex: number): string {
  if (typeof spec.event === 'function') return spec.event(args, keyIndex);
  return spec.event ?? fullName.replace('|', '-').replace(/-asking$/, '');
}

/** Emits the events for the collections that a command changed, if any event class is enabled. */
export function emitCollectionEvents(
  call: Call,
  collections: readonly Collection[],
  before: readonly CollectionBefore[],
): void {
  if (call.data.eventClasses === 0 || call.command.spec.event === null) return;
  for (const [at, collection] of collections.entries()) {
    const was = before[at]!;
    if (!collection.differsSince(was.changes)) continue;
    const { kind } = collection;
    const key = call.keys[at]!;
    if (was.kind === 0 && kind !== 0) call.data.notifyKeyspaceEvent(key, 'new');
    // Storing an empty result only deletes the destination.
    const event = eventOf(call, at);
    if (kind !== 0 || !event.endsWith('store')) call.data.notifyKeyspaceEvent(key, event);
    // In Redis, JSON.DEL emits only its own event.
    if (kind === 0 && was.kind !== 0 && event !== 'json.del') call.data.notifyKeyspaceEvent(key, 'del');
  }
}
