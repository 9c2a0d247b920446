/**
 * `dure node token`: creates a join token for a cluster that uses peer TLS. Only a member that holds the CA
 * key can create one, so the members are tried in order.
 */

import type { TokenAnswer } from '../../http/api/join-tokens.ts';
import { EXIT } from '../common/exit-codes.ts';
import { askInTurn, nodesOf } from './cluster-call.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import type { Streams } from './membership-change.ts';

export interface TokenOptions extends SeedOptions {
  /** The member that the token is for; undefined for any joining node. */
  readonly id: string | undefined;
  readonly json: boolean;
}

/** Returns the exit code. Only the token goes to stdout, for scripts; the explanation goes to stderr. */
export async function runNodeToken(
  options: TokenOptions,
  { out, complain }: Streams = { out: process.stdout, complain: process.stderr },
): Promise<number> {
  const { id, json } = options;
  const found = await nodesOf(options, 'node token', complain);
  if (found === undefined) return EXIT.failed;
  const body = id === undefined ? {} : { id };
  const call = { path: '/v1/nodes/token', method: 'POST', body, isSecret: true } as const;
  const taken = await askInTurn<TokenAnswer>(found.nodes, call, found.login);
  if ('problems' in taken) {
    for (const problem of taken.problems) complain.write(`dure: ${problem}\n`);
    return EXIT.failed;
  }
  const { token, expiresAt } = taken.body;
  if (json) {
    out.write(`${JSON.stringify(taken.body)}\n`);
    return 0;
  }
  const minutes = Math.round((Date.parse(expiresAt) - Date.now()) / 60_000);
  const whom = id === undefined ? 'one new node' : id;
  complain.write(
    `For ${whom}, single use, valid for ${minutes} minutes: dure start --node-id ${id ?? 'NAME'} --host ADDRESS … --join TOKEN\n`,
  );
  out.write(`${token}\n`);
  return 0;
}
