/**
 * `dure node drain`: drains a node of requests before its process is stopped.
 *
 * Only the node itself can do this, so the command finds its HTTP address through any member and calls it
 * directly.
 */

import { formatAddress } from '../../base/address.ts';
import { type DrainResponse, GRACE_MS_MAX } from '../../http/api/drain.ts';
import { callNode } from '../../http/client/api-call.ts';
import { duration } from '../config/values.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverTopology } from './cluster-seeds.ts';
import { fail } from './output.ts';

export interface DrainOptions extends CommonOptions {
  readonly id: string;
  /** The grace period, as typed. */
  readonly grace: string;
}

/** Time allowed for draining after the grace period. */
const drainTimeoutMs = 10_000;

/** Returns the exit code: 0 if the node is drained. */
export async function runNodeDrain(options: DrainOptions): Promise<number> {
  const { id, grace, json } = options;
  const { read, expected } = duration(0, GRACE_MS_MAX);
  const graceMs = read(grace);
  if (graceMs === undefined) return fail(`--grace ${grace}: expected ${expected}`, EXIT.config);
  const found = await discoverTopology(options, `node drain ${id}`);
  const { cluster, members } = found.snapshot.answers[0]!;
  const { host, httpPort } = members.find((member) => member.id === id) ?? {};
  if (host === undefined || httpPort === undefined)
    return fail(`${id} is not a member of ${cluster} (${members.map((member) => member.id).join(', ')})`);
  if (httpPort === 0)
    return fail(`${id} has no HTTP port: send SIGTERM to its process, which drains before it exits`);
  if (!json && graceMs > 0) {
    process.stdout.write(`${id} reports not ready, and keeps serving for ${graceMs / 1000} s …\n`);
  }
  const reply = await callNode<DrainResponse>(
    { id, address: formatAddress(host, httpPort) },
    {
      path: `/v1/nodes/${encodeURIComponent(id)}/drain`,
      method: 'POST',
      body: { graceMs },
      timeoutMs: graceMs + drainTimeoutMs,
    },
    found.login,
  );
  if (!('body' in reply)) return fail(reply.problem);
  process.stdout.write(json ? `${JSON.stringify(reply.body)}\n` : formatDrained(reply.body));
  return 0;
}

function formatDrained({ node, unfinished }: DrainResponse): string {
  const lines = [
    `${node} is drained: it accepts no requests. Stop its process now (SIGTERM), and start it again.`,
  ];
  if (unfinished > 0) lines.push(`${unfinished} requests were not answered within two seconds.`);
  lines.push('It is still a member and keeps its data. To decommission it: dure node leave.');
  return lines.map((line) => `${line}\n`).join('');
}
