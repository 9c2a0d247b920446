/** Metadata of the JSON commands. The fields are described in `src/commands/table/command.ts`. `since` is the version of RedisJSON. */

import type { CommandSpec } from '../table/command.ts';
import { container, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

const common = { since: '1.0.0', complexity: 'O(N) where N is the size of the document' } as const;

const read = {
  ...common,
  flags: 'readonly',
  keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
  syntax: 'key [path]',
} as const;

/** A write that is allowed when memory is full. */
const change = {
  ...common,
  flags: 'write',
  keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
} as const;

const grow = { ...change, flags: 'write denyoom' } as const;

const remove = {
  ...change,
  keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
  summary: 'Delete values, or the whole document',
  syntax: 'key [path]',
  event: 'json.del',
} as const;

const calculate = {
  ...change,
  syntax: 'key path value:double',
  differs: 'An integer overflow is an error.',
} as const;

const several = 'O(N) where N is the total size of the documents';

export const JSON_COMMANDS: readonly CommandSpec[] = commandFamily('json', [
  {
    ...grow,
    name: 'json.set',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    summary: 'Set the values at a path, or create a document',
    syntax: 'key path value [condition=NX|XX]',
  },
  {
    ...read,
    name: 'json.get',
    summary: 'Get the values at one or more paths as JSON text',
    syntax:
      'key [INDENT indent] [NEWLINE newline] [SPACE space] [format=FORMAT STRING|EXPAND1|EXPAND] [path...]',
  },
  {
    ...read,
    name: 'json.mget',
    keys: { first: 1, last: -2, step: 1, flags: 'RO access' },
    summary: 'Get the values at a path of several documents',
    complexity: several,
    syntax: 'key... path',
  },
  {
    ...grow,
    name: 'json.mset',
    keys: { first: 1, last: -1, step: 3, flags: 'RW update' },
    since: '2.6.0',
    summary: 'Atomically set values in several documents',
    complexity: several,
    syntax: '(triplet=key path value)...',
    differs: 'Each path sees the earlier ones. If one cannot be set, the reply is an error and none is.',
  },
  {
    ...grow,
    name: 'json.merge',
    arity: -4,
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '2.6.0',
    summary: 'Apply a JSON Merge Patch to the values at a path',
    syntax: 'key path value',
  },
  { ...remove, name: 'json.del' },
  { ...remove, name: 'json.forget' },
  {
    ...change,
    name: 'json.clear',
    since: '2.0.0',
    summary: 'Empty arrays and objects, and set numbers to 0',
    syntax: 'key [path]',
  },
  { ...read, name: 'json.type', summary: 'Get the types of the values at a path' },
  { ...change, name: 'json.toggle', since: '2.0.0', summary: 'Negate booleans', syntax: 'key path' },
  { ...calculate, name: 'json.numincrby', summary: 'Increment numbers' },
  { ...calculate, name: 'json.nummultby', summary: 'Multiply numbers' },
  { ...calculate, name: 'json.numpowby', summary: 'Raise numbers to a power' },
  { ...grow, name: 'json.strappend', summary: 'Append a JSON string to strings', syntax: 'key [path] value' },
  { ...read, name: 'json.strlen', summary: 'Get the lengths of strings in bytes' },
  { ...grow, name: 'json.arrappend', summary: 'Append values to arrays', syntax: 'key path value...' },
  {
    ...read,
    name: 'json.arrindex',
    summary: 'Find the first index of a value in arrays',
    syntax: 'key path value [range=start [stop:integer]]',
  },
  {
    ...grow,
    name: 'json.arrinsert',
    summary: 'Insert values into arrays before an index',
    syntax: 'key path index value...',
  },
  { ...read, name: 'json.arrlen', summary: 'Get the lengths of arrays' },
  {
    ...change,
    name: 'json.arrpop',
    summary: 'Remove and return an element of arrays, by default the last',
    syntax: 'key [format=FORMAT STRINGS|EXPAND1|EXPAND] [element=path [index]]',
  },
  {
    ...change,
    name: 'json.arrtrim',
    summary: 'Trim arrays to an inclusive range',
    syntax: 'key path start stop:integer',
  },
  { ...read, name: 'json.objkeys', summary: 'Get the member names of objects' },
  { ...read, name: 'json.objlen', summary: 'Get the number of members of objects' },
  { ...read, name: 'json.resp', summary: 'Get the values at a path as RESP types' },
  container('json.debug', '1.0.0', 'A container for JSON debugging commands', [
    {
      ...read,
      name: 'memory',
      keys: { first: 2, last: 2, step: 1, flags: 'RO access' },
      summary: 'Get the sizes of the values at a path in bytes',
      differs: 'Reports the length of the stored JSON text.',
    },
    helpSubcommand('1.0.0'),
  ]),
]);
