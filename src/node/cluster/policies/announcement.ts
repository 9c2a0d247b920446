/**
 * The entry of the cluster state that announces a change of policy. While it exists, every node holds the requests for the keys that
 * the change moves, and no other change of policy begins. See `policy-changes.ts`.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import type { NodeId } from '../../../ports/transport.ts';

export const ANNOUNCEMENT_ENTRY: ByteString = 'policy-switch';

/** The new value of one of the entries of `src/policy/policy-entries.ts`. */
export interface PolicyEdit {
  readonly entry: ByteString;
  readonly value: Uint8Array;
}

export interface Announcement extends PolicyEdit {
  /** 48 random bits. */
  readonly id: number;
  /** The node that runs the switch. */
  readonly coordinator: NodeId;
}

export function encodeAnnouncement({ id, coordinator, entry, value }: Announcement): Uint8Array {
  const writer = new ByteWriter(64 + value.length);
  writer.u48(id);
  writer.text(coordinator);
  writer.text(entry);
  writer.blob(value);
  return writer.take();
}

export function announcementIn(entries: ReadonlyMap<ByteString, Uint8Array>): Announcement | undefined {
  const encoded = entries.get(ANNOUNCEMENT_ENTRY);
  if (encoded === undefined) return undefined;
  const reader = new ByteReader(encoded);
  return { id: reader.u48(), coordinator: reader.text(), entry: reader.text(), value: reader.blob() };
}
