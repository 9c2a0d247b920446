/**
 * `dure node token`: creates a join token for a cluster that uses peer TLS. Only a member that holds the CA
 * key can create one, so the members are tried in order.
 */

import type { TokenResponse } from '../../http/api/join-tokens.ts';
import { callWithFailover } from '../../http/client/api-call.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes } from './cluster-seeds.ts';

export interface TokenOptions extends CommonOptions {
  /** The member that the token is for; undefined for any joining node. */
  readonly id: string | undefined;
}

/** Returns the exit code. Only the token goes to stdout, for scripts; the explanation goes to stderr. */
export async function runNodeToken(options: TokenOptions): Promise<number> {
  const { id, json } = options;
  const found = await discoverNodes(options, 'node token');
  const body = id === undefined ? {} : { id };
  const call = { path: '/v1/nodes/token', method: 'POST', body, isSecret: true } as const;
  const own = found.nodes.filter(({ foreignId }) => foreignId === undefined);
  const result = await callWithFailover<TokenResponse>(own, call, found.login);
  if ('problems' in result) {
    for (const problem of result.problems) process.stderr.write(`dure: ${problem}\n`);
    return EXIT.failed;
  }
  const { token, expiresAt } = result.body;
  if (json) {
    process.stdout.write(`${JSON.stringify(result.body)}\n`);
    return 0;
  }
  const minutes = Math.round((Date.parse(expiresAt) - Date.now()) / 60_000);
  const recipient = id === undefined ? 'one new node' : id;
  process.stderr.write(
    `For ${recipient}, single use, valid for ${minutes} minutes: dure start --node-id ${id ?? 'NAME'} --host ADDRESS … --join TOKEN\n`,
  );
  process.stdout.write(`${token}\n`);
  return 0;
}
