/** The query parameters `path` and `fields` of a GET, which select parts of a JSON value. */

import { setImmediate } from 'node:timers/promises';
import type { Steps } from '../../base/steps.ts';
import { NotJson, partOf } from '../../commands/objects/stored-json.ts';
import { WorkBudget } from '../../json/budget.ts';
import { type Pointer, parsePointer, quoted } from '../../json/pointer.ts';
import type { RowBody } from '../../rows/row.ts';
import { Problem } from './problem.ts';
import type { GetQuery } from './schemas.ts';

/** Returns the selected part of a value. @throws Problem `no-such-path`, `wrong-type`; CodedError `invalid` */
type Selection = (version: RowBody) => Promise<Uint8Array>;

/** The end of the latest long selection. They take turns, because each may copy its value twice. */
let turn: Promise<unknown> = Promise.resolve();

function resultOf<T>(steps: Steps<T>): T | Promise<T> {
  let step = steps.next();
  if (step.done === true) return step.value;
  const result = turn.then(async () => {
    for (; step.done !== true; step = steps.next()) await setImmediate();
    return step.value;
  });
  turn = result.then(
    () => {},
    () => {},
  );
  return result;
}

/** Returns undefined if the query selects nothing. @throws CodedError `invalid` */
export function selectionOf({ path, fields }: GetQuery): Selection | undefined {
  if (path === undefined && fields === undefined) return undefined;
  const pointer = parsePointer(path ?? '');
  const members = fields
    ?.split(',')
    .map((field): Pointer => parsePointer(field.startsWith('/') ? field : `/${field}`));
  return async (version) => {
    try {
      const part = await resultOf(partOf(version, pointer, members, new WorkBudget()));
      if (part !== undefined) return part;
    } catch (error) {
      throw error instanceof NotJson ? new Problem('wrong-type', error.message) : error;
    }
    throw new Problem('no-such-path', `the key exists, but its value has nothing at ${quoted(path!)}`);
  };
}
