/**
 * `GET | HEAD | PUT | DELETE /v1/keys/{key}`: operations on a single key. `patch-key.ts` has PATCH.
 *
 * | Status | Meaning                                                                          |
 * |--------|----------------------------------------------------------------------------------|
 * | 200    | the stored value, with its causal context in `ETag` and `Dure-Context`           |
 * | 201    | created (`If-None-Match: *`)                                                     |
 * | 204    | written or deleted                                                               |
 * | 300    | the body lists the key's siblings; a write with `If-Match` replaces them         |
 * | 304    | the client's cached value is current                                             |
 * | 404    | the key does not exist; `Dure-Context` still has the causal context of the read  |
 * | 412    | the `If-Match` or `If-None-Match` precondition failed                            |
 */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { encodeBase64Url } from '../../base/base64.ts';
import { kindName } from '../../commands/keys/type-names.ts';
import type { Version } from '../../node/api/api.ts';
import { isCollectionKind } from '../../rows/names.ts';
import type { Authenticator } from './authentication.ts';
import { addVary } from './cors.ts';
import {
  etagOfText,
  isNotModified,
  type Precondition,
  parseContext,
  preconditionOf,
  satisfiesIfMatch,
} from './etag.ts';
import { KEY_ROUTE, keyOfUrl, storedKey } from './key.ts';
import { compactJson, isJson, MEDIA_TYPES, negotiateRepresentation, WHITESPACE_BYTES_MAX } from './media.ts';
import { deleteKey, isIdempotent, type ResolvedRequestOptions, readVersions } from './operations.ts';
import { patchKey } from './patch-key.ts';
import { Problem } from './problem.ts';
import { put, putStepOf } from './put.ts';
import { rawBodyOf } from './raw-body.ts';
import { optionsOf } from './request-options.ts';
import { PER_OPERATION } from './route-access.ts';
import { type ConsistencyQuery, type GetQuery, QUERIES, validate, validateQuery } from './schemas.ts';
import { selectionOf } from './selection.ts';
import type { UserNode } from './user-node.ts';
import { formatTime, siblingsBody } from './value-json.ts';
import { writeBySteps } from './write-steps.ts';

export function addKeyRoutes(app: FastifyInstance, authenticator: Authenticator): void {
  app.get(KEY_ROUTE, PER_OPERATION, (request, reply) => get(authenticator.nodeFor(request), request, reply));
  app.put(
    KEY_ROUTE,
    { ...PER_OPERATION, bodyLimit: authenticator.pairBytesMax + WHITESPACE_BYTES_MAX },
    (request, reply) => write(authenticator.nodeFor(request), request, reply),
  );
  app.patch(
    KEY_ROUTE,
    { ...PER_OPERATION, bodyLimit: authenticator.pairBytesMax + WHITESPACE_BYTES_MAX },
    (request, reply) => patchKey(authenticator.nodeFor(request), request, reply),
  );
  app.delete(KEY_ROUTE, { ...PER_OPERATION, bodyLimit: WHITESPACE_BYTES_MAX }, (request, reply) =>
    remove(authenticator.nodeFor(request), request, reply),
  );
}

async function get(node: UserNode, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const query = validateQuery(QUERIES.get, request);
  const key = storedKey(keyOfUrl(request.originalUrl), query.db);
  const select = selectionOf(query);
  const read = await readVersions(node, key, optionsOf(node, key, query));
  const { versions, context } = read;
  const [newest] = versions;
  const text = encodeBase64Url(context);
  reply.header('dure-context', text);
  if (newest === undefined) throw new Problem('not-found', 'there is no such key');
  const etag = etagOfText(text, versions.length);
  addVary(reply, 'Accept');
  reply
    .header('etag', etag)
    .header('cache-control', 'private, no-cache')
    .header('dure-siblings', String(versions.length));
  if (versions.length > 1 && query.siblings !== 'newest') {
    reply
      .code(300)
      .type('application/json')
      .send(siblingsBody(key, read, query.as));
  } else sendVersion(request, reply, query, etag, newest, select && (await select(newest)));
}

function sendVersion(
  request: FastifyRequest,
  reply: FastifyReply,
  query: GetQuery,
  etag: string,
  version: Version,
  part: Uint8Array | undefined,
): FastifyReply {
  const { kind, time, expireAt } = version;
  const value = part ?? version.value;
  reply.header('dure-type', kindName(kind)).header('dure-written-at', formatTime(time));
  if (expireAt !== 0) reply.header('dure-expires-at', formatTime(expireAt));
  if (!satisfiesIfMatch(etag, request.headers['if-match'])) {
    throw new Problem('precondition-failed', 'the key does not match If-Match');
  }
  if (isNotModified(etag, request.headers['if-none-match'])) return reply.code(304).send();
  const media = negotiateRepresentation(
    value,
    query.as,
    request.headers.accept,
    part !== undefined || isCollectionKind(kind),
  );
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return reply.type(MEDIA_TYPES[media]).send(bytes);
}

async function write(node: UserNode, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const query = validateQuery(QUERIES.put, request);
  const key = storedKey(keyOfUrl(request.originalUrl), query.db);
  const condition = preconditionOfRequest(request);
  const requestedTtl = query.ttl ?? headerOf(request, 'dure-ttl');
  if (requestedTtl !== undefined) validate(QUERIES.put, { ttl: requestedTtl }, 'header Dure-TTL');
  const isJsonBody = isJson(request.headers['content-type']);
  const value = isJsonBody ? compactJson(rawBodyOf(request)) : rawBodyOf(request);
  const step = putStepOf(query.type, isJsonBody);
  const options = optionsFor(node, key, query, request);
  if (isIdempotent(condition, options)) request.isIdempotent = true;
  await put(node, { key, value, step, ttl: requestedTtl, condition }, options, node.onceFor(request)?.(0));
  reply.code(condition.kind === 'absent' ? 201 : 204).send();
}

async function remove(node: UserNode, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const query = validateQuery(QUERIES.delete, request);
  const key = storedKey(keyOfUrl(request.originalUrl), query.db);
  const condition = preconditionOfRequest(request);
  const options = optionsFor(node, key, query, request);
  if (isIdempotent(condition, options)) request.isIdempotent = true;
  const once = node.onceFor(request);
  if (once !== undefined) await writeBySteps(once(0), { key, value: undefined, condition }, options);
  else await deleteKey(node, key, condition, options);
  reply.code(204).send();
}

function headerOf(request: FastifyRequest, name: string): string | undefined {
  const value = request.headers[name];
  return Array.isArray(value) ? value[0] : value;
}

function preconditionOfRequest({ headers }: FastifyRequest): Precondition {
  return preconditionOf({ ifMatch: headers['if-match'], ifNoneMatch: headers['if-none-match'] });
}

/**
 * Adds the `Dure-Context` header to the options. It gives the write a causal context without making it
 * conditional.
 */
function optionsFor(
  node: UserNode,
  key: string,
  query: ConsistencyQuery,
  request: FastifyRequest,
): ResolvedRequestOptions {
  const options = optionsOf(node, key, query);
  const context = headerOf(request, 'dure-context');
  return context === undefined ? options : { ...options, context: parseContext(context) };
}
