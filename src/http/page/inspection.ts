/**
 * `POST /app/storage`: shows the guided tours how this node stores keys, and flushes its memtable.
 *
 * Like fault injection (`fault-injection.ts`), it works only under `dure dev`, requires permission to change
 * membership, and is recorded in the audit log. The user must also be allowed to read the keys.
 */

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import { byteString, utf8Bytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { versionsOf, type WriteEvent } from '../../causality/version-set.ts';
import type { LookupStep, Storage, StorageInspector, StorageLayout } from '../../ports/storage.ts';
import type { RowKey } from '../../rows/key.ts';
import { isRowIntact } from '../../rows/row.ts';
import { versionsOfRow } from '../../rows/siblings.ts';
import type { Authenticator } from '../api/authentication.ts';
import { storedKey } from '../api/key.ts';
import { Problem } from '../api/problem.ts';
import { MEMBERSHIP, servedWhile } from '../api/route-access.ts';
import { validate } from '../api/schemas.ts';
import { promised } from '../promised.ts';
import type { FaultInjector } from './fault-injection.ts';

export type InspectionRequest =
  | { readonly action: 'trace'; readonly keys: readonly string[] }
  | { readonly action: 'versions'; readonly key: string }
  | { readonly action: 'flush' };

/** The response to `trace`. */
export interface TraceResponse extends StorageLayout {
  /** One for each key. */
  readonly lookups: readonly (readonly LookupStep[])[];
}

/** A write's dot, or an entry of a version vector. */
export type Dot = Pick<WriteEvent, 'actor' | 'counter'>;

/** The response to `versions`: the key's row at this replica. */
export interface VersionsResponse {
  readonly vector: readonly Dot[];
  /** Newest first. */
  readonly versions: readonly { readonly text: string; readonly dot: Dot }[];
}

/** Each lookup may read from the disk, which blocks the node. */
const keysMax = 200;
const keyText = z.string().max(256);

const BODY: z.ZodType<InspectionRequest> = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('trace'), keys: z.array(keyText).max(keysMax) }),
  z.strictObject({ action: z.literal('versions'), key: keyText }),
  z.strictObject({ action: z.literal('flush') }),
]);

export function addInspectionRoute(
  app: FastifyInstance,
  storage: Storage,
  authenticator: Authenticator,
  injector: Pick<FaultInjector, 'isAvailable'>,
): void {
  const access = servedWhile(() => injector.isAvailable, MEMBERSHIP);
  app.post('/app/storage', access, async (request): Promise<TraceResponse | VersionsResponse | object> => {
    const user = authenticator.nodeFor(request);
    const body = validate(BODY, request.body, 'body');
    const rowKeys = keysOf(body).map((text) => user.rowKeyToRead(storedKey(byteString(utf8Bytes(text)))));
    user.audit(`storage|${body.action}`, '');
    if (body.action === 'versions') return storedVersions(storage, rowKeys[0]!);
    const inspector = inspectorOf(storage);
    if (body.action === 'trace') {
      return { ...inspector.layout(), lookups: rowKeys.map((rowKey) => inspector.trace(rowKey)) };
    }
    return promised((done) => inspector.flushMemtable((error) => done(error, {})));
  });
}

function keysOf(body: InspectionRequest): readonly string[] {
  if (body.action === 'flush') return [];
  return body.action === 'trace' ? body.keys : [body.key];
}

function inspectorOf({ inspector, engine }: Storage): StorageInspector {
  if (inspector !== undefined) return inspector;
  const detail = `the ${engine} engine has no memtable or SSTables; nothing was done; use the disk engine`;
  throw new Problem('invalid', detail, 'fail');
}

function storedVersions(storage: Storage, rowKey: RowKey): VersionsResponse {
  const row = storage.get(rowKey);
  if (row !== undefined && !isRowIntact(rowKey, row)) {
    throw new CodedError(
      'corrupt',
      'none',
      "this node's replica of the key is damaged; read the key to repair it",
    );
  }
  const set = versionsOfRow(row);
  const dotOf = ({ actor, counter }: WriteEvent): Dot => ({ actor, counter });
  return {
    vector: set.vector.map(dotOf),
    versions: versionsOf(set).map(({ event, value }) => ({
      text: new TextDecoder().decode(value.value),
      dot: dotOf(event),
    })),
  };
}
