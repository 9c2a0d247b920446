/**
 * `dure node token`: lets one more node into a cluster whose nodes speak TLS. Only a member that holds the key of the authority can
 * make a token, so one after the other is asked.
 */

import type { TokenAnswer } from '../../http/api/join-tokens.ts';
import { EXIT } from '../common/exit-codes.ts';
import { askInTurn, nodesOf } from './cluster-call.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import type { Streams } from './membership-change.ts';

export interface TokenOptions extends SeedOptions {
  /** The member that it is for; undefined: any newcomer. */
  readonly id: string | undefined;
  readonly json: boolean;
}

/** @returns the exit code. The token alone goes to the output, for scripts; the rest is for people. */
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
