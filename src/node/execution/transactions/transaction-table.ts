/** Finds the function of an operation by its name, and turns the operation into a `Transaction` of one lane. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { TransactionFunction } from '../../api/api.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { ExecutionLane } from '../dependencies.ts';
import type { Operation } from '../operation.ts';
import { EVICT_KEY, EVICT_KEY_NAME } from './evict-key.ts';
import { EXPIRE_FIELDS, EXPIRE_FIELDS_NAME } from './expire-fields.ts';
import { FETCH_COLLECTION, FETCH_COLLECTION_NAME } from './fetch-collection.ts';
import { FETCH_STRING, FETCH_STRING_NAME } from './fetch-string.ts';
import { FLUSHING_PREFIX, flushing } from './flushing.ts';
import { type Path, Transaction } from './transaction.ts';
import { WRITE_MANY, WRITE_MANY_NAME } from './write-many.ts';

const internalTransactions: ReadonlyMap<string, TransactionFunction> = new Map([
  [FETCH_COLLECTION_NAME, FETCH_COLLECTION],
  [FETCH_STRING_NAME, FETCH_STRING],
  [EVICT_KEY_NAME, EVICT_KEY],
  [EXPIRE_FIELDS_NAME, EXPIRE_FIELDS],
  [WRITE_MANY_NAME, WRITE_MANY],
]);

/** The transaction functions, by the names that nodes use to forward them. */
export type UpdateTable = Pick<ReadonlyMap<string, TransactionFunction>, 'get'>;

export class TransactionTable {
  readonly #lane: ExecutionLane;
  readonly #policies: Policies;
  readonly #table: UpdateTable;

  constructor(lane: ExecutionLane, policies: Policies, table: UpdateTable) {
    this.#lane = lane;
    this.#policies = policies;
    this.#table = table;
  }

  /** @throws CodedError see `Transaction` */
  prepare(operation: Operation, path: Path): Transaction {
    const lane = this.#lane;
    const policies = this.#policies;
    if (operation.kind !== 'update') return new Transaction(lane, policies, operation, path);
    const known = this.#find(operation.operation);
    if (known !== undefined) return new Transaction(lane, policies, operation, path, known);
    const message = `this node does not know the update '${operation.operation}'; nothing was written`;
    throw new CodedError('unsupported', 'fail', message);
  }

  #find(name: string): TransactionFunction | undefined {
    const known = this.#table.get(name) ?? internalTransactions.get(name);
    if (known !== undefined || !name.startsWith(FLUSHING_PREFIX)) return known;
    const inner = this.#table.get(name.slice(FLUSHING_PREFIX.length));
    return inner === undefined && name !== FLUSHING_PREFIX ? undefined : flushing(this.#lane.node, inner);
  }

  /** Returns the declared keys of an update. */
  keysOf(key: ByteString, name: string, args: readonly Uint8Array[]): readonly ByteString[] {
    const known = this.#table.get(name);
    try {
      return [key, ...(known?.prepare?.(args, key).keys ?? known?.keysOf(args, key) ?? [])];
    } catch (error) {
      // The node that runs it reports invalid arguments.
      if (!(error instanceof CodedError)) throw error;
      return [key];
    }
  }

  /** Returns an update's own limit on the size of its arguments, if it has one. */
  argumentBytesMaxOf(name: string): number | undefined {
    return this.#find(name)?.argumentBytesMax;
  }
}
