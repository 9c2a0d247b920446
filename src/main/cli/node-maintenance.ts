/** `dure node maintenance`: opens or closes the window in which no member is replaced automatically. */

import { formatDuration } from '../../base/format.ts';
import type { MaintenanceWindow } from '../../http/api/maintenance.ts';
import { callWithFailover } from '../../http/client/api-call.ts';
import { MAINTENANCE_MS_MAX } from '../../node/api/maintenance.ts';
import { duration } from '../config/values.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes } from './cluster-seeds.ts';
import { fail } from './output.ts';

export interface MaintenanceOptions extends CommonOptions {
  /** The duration or `off`, as typed. */
  readonly length: string;
}

const timeoutMs = 10_000;

/** Returns the exit code: 0 if the cluster has agreed. */
export async function runNodeMaintenance(options: MaintenanceOptions): Promise<number> {
  const { length, json } = options;
  // A bare number would be milliseconds, and is far more likely meant as minutes or hours.
  const typedMs = /^[\d.]+$/.test(length) ? undefined : duration(1000, MAINTENANCE_MS_MAX).read(length);
  const durationMs = length === 'off' ? 0 : typedMs;
  if (durationMs === undefined)
    return fail(`${length}: expected "off", or a duration from 1s to 30d, such as 2h`, EXIT.config);
  const found = await discoverNodes(options, `node maintenance ${length}`);
  const responding = found.nodes.filter(({ answer }) => answer !== undefined);
  const request = { path: '/v1/maintenance', method: 'PUT', body: { durationMs }, timeoutMs } as const;
  const reply = await callWithFailover<MaintenanceWindow>(responding, request, found.login);
  if (!('body' in reply)) return fail(reply.problems.join('; '));
  const text =
    durationMs === 0
      ? 'The maintenance window is closed: a member that stays down is replaced again.'
      : `No member is replaced for the next ${formatDuration(durationMs)}. "dure node maintenance off" ends that earlier.`;
  process.stdout.write(`${json ? JSON.stringify(reply.body) : text}\n`);
  return 0;
}
