/**
 * Preloaded into nodes of a release. It never lets them apply a committed redo record that holds the word `unapplied`.
 * A kill then leaves on disk what a crash leaves between the acknowledgement of a strict write and its application, a
 * window that is too short to hit with a signal. Every byte is still written by the release.
 */

import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';

/** The part of the release's class that is patched. */
interface RedoRecords {
  record(slot: number): { readonly rows: ReadonlyMap<string, Uint8Array> } | undefined;
  apply(slot: number, id: unknown, waiter: unknown): boolean;
}

if (isMainThread) {
  const root = new URL(import.meta.url).searchParams.get('package')!;
  const released = await import(join(root, 'dist', 'src', 'replica', 'redo-records.js'));
  const records: RedoRecords = released.RedoRecords.prototype;
  const { apply } = records;
  records.apply = function (this: RedoRecords, slot, id, waiter): boolean {
    const rows = [...(this.record(slot)?.rows.values() ?? [])];
    return rows.some((row) => Buffer.from(row).includes('unapplied')) || apply.call(this, slot, id, waiter);
  };
}
