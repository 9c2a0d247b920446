/** `PATCH /v1/keys/{key}`: changes a JSON value in place, as a conditional transaction with one `PATCH` step. */

import type { FastifyReply, FastifyRequest } from 'fastify';
import { byteString } from '../../base/bytes.ts';
import { decodePatchFailure } from '../../commands/objects/patch-step.ts';
import type { Step } from '../../commands/transactions/conditional.ts';
import { preconditionOf } from './etag.ts';
import { keyOfUrl, storedKey } from './key.ts';
import { compactJson, isJson, JSON_TEXT_TYPE } from './media.ts';
import { contextOf, preconditionFailed } from './operations.ts';
import { notWritten, Problem } from './problem.ts';
import { rawBodyOf } from './raw-body.ts';
import { optionsOf } from './request-options.ts';
import { QUERIES, validateQuery } from './schemas.ts';
import type { UserNode } from './user-node.ts';
import { conditionSteps } from './write-steps.ts';

export const MERGE_PATCH_TYPE = 'application/merge-patch+json';
export const JSON_PATCH_TYPE = 'application/json-patch+json';

export async function patchKey(node: UserNode, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const { headers } = request;
  const query = validateQuery(QUERIES.patch, request);
  const key = storedKey(keyOfUrl(request.originalUrl), query.db);
  const options = optionsOf(node, key, query);
  const patch: Step = { key, name: 'PATCH', argument: patchOf(request) };
  const once = node.onceFor(request);
  let condition = preconditionOf({ ifMatch: headers['if-match'], ifNoneMatch: headers['if-none-match'] });
  if (condition.kind === 'absent')
    throw notWritten('invalid', 'a patch needs an existing key: create it with PUT');
  if (condition.kind === 'seen' && once === undefined)
    condition = { ...condition, contexts: [await contextOf(node, key, condition, options)] };
  const steps = [...conditionSteps(key, condition), patch];
  const { failed, results } = await (once?.(0) ?? node.transact)(steps, options);
  if (failed.length === 0) {
    const sums = byteString(results.at(-1) as Uint8Array);
    if (sums === '[]') reply.code(204).send();
    else reply.type(JSON_TEXT_TYPE).send(`{"sums":${sums}}`);
  } else if (condition.kind !== 'any' && steps[failed[0]!] !== patch)
    throw preconditionFailed(condition.kind);
  else {
    const { code, message } = decodePatchFailure(results);
    throw new Problem(code, message, 'fail');
  }
}

/** Returns the body as a JSON Patch. @throws Problem */
function patchOf(request: FastifyRequest): Uint8Array {
  const type = request.headers['content-type'];
  const isMerge = isJson(type, MERGE_PATCH_TYPE);
  if (!isMerge && !isJson(type, JSON_PATCH_TYPE)) {
    const detail = `a patch needs Content-Type: ${MERGE_PATCH_TYPE} for an object with the changed members, or ${JSON_PATCH_TYPE} for a list of operations; nothing was written`;
    throw new Problem('unsupported-media-type', detail, 'fail', {
      'accept-patch': `${MERGE_PATCH_TYPE}, ${JSON_PATCH_TYPE}`,
    });
  }
  // This validates the body as one JSON value, so it cannot add operations to the list around it.
  const json = compactJson(rawBodyOf(request));
  return isMerge
    ? Buffer.concat([Buffer.from('[{"op":"merge","path":"","value":'), json, Buffer.from('}]')])
    : json;
}
