/** The maintenance window, in the cluster state. No member is replaced automatically while it is open. */

import { ByteReader, type ByteString, ByteWriter } from '../../base/bytes.ts';
import type { NodeApi, PolicyDone } from './api.ts';

const entryName: ByteString = 'maintenance';

/** A window always ends, so that a forgotten one does not turn replacement off for good. */
export const MAINTENANCE_MS_MAX: number = 30 * 24 * 3_600_000;

/** Returns the milliseconds until the window ends; 0 if none is open. @param wall Unix milliseconds */
export function maintenanceMsLeft(metadata: NodeApi['metadata'], wall: number): number {
  const entry = metadata.get(entryName);
  return entry === undefined ? 0 : Math.max(0, new ByteReader(entry).u48() - wall);
}

/** Opens a window from now on, in place of any other. A duration of 0 closes the window. */
export function setMaintenance(
  node: Pick<NodeApi, 'changeMetadata' | 'wall'>,
  durationMs: number,
  done: PolicyDone,
): void {
  const writer = new ByteWriter(6);
  writer.u48(Math.floor(node.wall() + durationMs));
  const entry = durationMs === 0 ? undefined : writer.take();
  node.changeMetadata(() => new Map([[entryName, entry]]), done);
}
