/** A transaction function with which tests of a pumped cluster change a hash. */

import assert from 'node:assert/strict';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import type { TransactionFunction } from '../../src/node/api/api.ts';
import { KIND_HASH } from '../../src/rows/names.ts';
import { updatesForTests } from './pumped-cluster.ts';
import type { UpdateFunction } from './update-functions.ts';

/**
 * `+a` sets the field `a`, `~a` sets it with a TTL of 100 ms, and `-a` deletes it. `*` deletes all fields, and `!` gives
 * the key a TTL of 100 ms. Returns the number of fields and their names.
 */
const edit: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ...steps]): string {
    const hash = view.collection(byteString(key!));
    hash.kindNew = KIND_HASH;
    for (const step of steps.map((arg) => byteString(arg))) {
      if (step === '*') hash.clear();
      else if (step === '!') hash.expireAt = view.wall + 100;
      else if (step[0] === '~') hash.set(step.slice(1), bytesOf(`+${step.slice(1)}`), view.wall + 100);
      else if (step[0] === '-') hash.delete(step.slice(1));
      else hash.set(step.slice(1), bytesOf(step));
    }
    for (const name of hash.names()) assert.equal(byteString(hash.get(name)!.value), `+${name}`);
    return `${hash.size} ${hash.names().join(' ')}`.trim();
  },
};

export const updatesWithEdit: ReadonlyMap<string, UpdateFunction | TransactionFunction> = new Map<
  string,
  UpdateFunction | TransactionFunction
>([...updatesForTests, ['edit', edit]]);
