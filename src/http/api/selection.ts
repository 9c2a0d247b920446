/** The query parameters `path` and `fields` of a GET, which select parts of a JSON value. */

import { NotJson, partOf } from '../../commands/objects/stored-json.ts';
import { type Pointer, parsePointer, quoted } from '../../json/pointer.ts';
import type { RowBody } from '../../rows/row.ts';
import { Problem } from './problem.ts';
import type { GetQuery } from './schemas.ts';

/** Returns the selected part of a value. @throws Problem `no-such-path`, `wrong-type`; CodedError `invalid` */
export type Selection = (version: RowBody) => Uint8Array;

/** Returns undefined if the query selects nothing. @throws CodedError `invalid` */
export function selectionOf({ path, fields }: GetQuery): Selection | undefined {
  if (path === undefined && fields === undefined) return undefined;
  const pointer = parsePointer(path ?? '');
  const members = fields
    ?.split(',')
    .map((field): Pointer => parsePointer(field.startsWith('/') ? field : `/${field}`));
  return (version) => {
    try {
      const part = partOf(version, pointer, members);
      if (part !== undefined) return part;
    } catch (error) {
      throw error instanceof NotJson ? new Problem('wrong-type', error.message) : error;
    }
    throw new Problem('no-such-path', `the key exists, but its value has nothing at ${quoted(path!)}`);
  };
}
