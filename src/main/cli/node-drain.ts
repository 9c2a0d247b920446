/**
 * `dure node drain`: drains a node of requests before its process is stopped.
 *
 * Only the node itself can do this, so the command finds its HTTP address through any member and calls it
 * directly.
 */

import { formatAddress } from '../../base/address.ts';
import { type DrainResponse, GRACE_MS_MAX } from '../../http/api/drain.ts';
import { callNode } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import { fetchTopology } from '../../http/client/topology-fetch.ts';
import { duration } from '../config/values.ts';
import { EXIT } from '../exit-codes.ts';
import { findSeeds, formatNoResponse, loginOf, type Output, type SeedOptions } from './cluster-seeds.ts';
import type { Streams } from './membership-change.ts';

export interface DrainOptions extends SeedOptions {
  readonly id: string;
  /** The grace period, as typed. */
  readonly grace: string;
  readonly json: boolean;
}

const discoveryTimeoutMs = 2000;
/** Time allowed for draining after the grace period. */
const drainTimeoutMs = 10_000;

/** Returns the exit code: 0 if the node is drained. */
export async function runNodeDrain(
  options: DrainOptions,
  { out, stderr }: Streams = { out: process.stdout, stderr: process.stderr },
): Promise<number> {
  const { id, grace, json } = options;
  const { read, expected } = duration(0, GRACE_MS_MAX);
  const graceMs = read(grace);
  if (graceMs === undefined) {
    stderr.write(`dure: --grace ${grace}: expected ${expected}\n`);
    return EXIT.config;
  }
  const seeds = findSeeds(options, stderr);
  if (seeds === undefined) return EXIT.failed;
  const login = loginOf(options);
  const address = await addressOf(id, seeds, login, stderr);
  if (address === undefined) return EXIT.failed;
  if (!json && graceMs > 0) {
    out.write(`${id} reports not ready, and keeps serving for ${graceMs / 1000} s …\n`);
  }
  const reply = await callNode<DrainResponse>(
    { id, address },
    {
      path: `/v1/nodes/${encodeURIComponent(id)}/drain`,
      method: 'POST',
      body: { graceMs },
      timeoutMs: graceMs + drainTimeoutMs,
    },
    login,
  );
  if (!('body' in reply)) {
    stderr.write(`dure: ${reply.problem}\n`);
    return EXIT.failed;
  }
  out.write(json ? `${JSON.stringify(reply.body)}\n` : formatDrained(reply.body));
  return 0;
}

/** Returns the node's HTTP address. If it cannot be found, prints an error and returns undefined. */
async function addressOf(
  id: string,
  seeds: readonly string[],
  login: Login | undefined,
  stderr: Output,
): Promise<string | undefined> {
  const { answers, problems } = await fetchTopology(seeds, login, discoveryTimeoutMs);
  const [latest] = answers;
  if (latest === undefined) {
    stderr.write(formatNoResponse({ problems }, `node drain ${id}`));
    return undefined;
  }
  const member = latest.members.find((each) => each.id === id);
  if (member?.host === undefined || member.httpPort === undefined) {
    const names = latest.members.map((each) => each.id).join(', ');
    stderr.write(`dure: ${id} is not a member of ${latest.cluster} (${names})\n`);
    return undefined;
  }
  if (member.httpPort === 0) {
    stderr.write(`dure: ${id} has no HTTP port: send SIGTERM to its process, which drains before it exits\n`);
    return undefined;
  }
  return formatAddress(member.host, member.httpPort);
}

function formatDrained({ node, unfinished }: DrainResponse): string {
  const lines = [
    `${node} is drained: it accepts no requests. Stop its process now (SIGTERM), and start it again.`,
  ];
  if (unfinished > 0) lines.push(`${unfinished} requests were not answered within two seconds.`);
  lines.push('It is still a member and keeps its data. To decommission it: dure node leave.');
  return lines.map((line) => `${line}\n`).join('');
}
