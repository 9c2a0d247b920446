/** Metadata of the bitmap commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

export const BITMAP_COMMANDS: readonly CommandSpec[] = commandFamily('bitmap', [
  {
    name: 'bitfield_ro',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.0.0',
    summary: 'Perform arbitrary bitfield integer operations on strings. Read-only variant of BITFIELD',
    complexity: 'O(1) for each subcommand specified',
    syntax: 'key [get-block=GET encoding offset]...',
  },
  {
    name: 'bitpos',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.8.7',
    summary: 'Find first bit set or clear in a string',
    complexity: 'O(N)',
    syntax: 'key bit:integer [range=start [end-unit-block=end [unit=BYTE|BIT]]]',
  },
  {
    name: 'setbit',
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '2.2.0',
    summary: 'Sets or clears the bit at offset in the string value stored at key',
    complexity: 'O(N) where N is the length of the resulting string',
    syntax: 'key offset value:integer',
  },
  {
    name: 'bitcount',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.6.0',
    summary: 'Count set bits in a string',
    complexity: 'O(N)',
    syntax: 'key [range=start end [unit=BYTE|BIT]]',
  },
  {
    name: 'bitop',
    flags: 'write denyoom',
    keys: { first: 2, last: -1, step: 1, flags: 'OW update; RO access' },
    since: '2.6.0',
    summary: 'Perform bitwise operations between strings',
    complexity: 'O(N)',
    syntax: '(operation=AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE) destkey:key key...',
  },
  {
    name: 'getbit',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.2.0',
    summary: 'Returns the bit value at offset in the string value stored at key',
    complexity: 'O(1)',
    syntax: 'key offset',
  },
  {
    name: 'bitfield',
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update variable_flags' },
    since: '3.2.0',
    summary: 'Perform arbitrary bitfield integer operations on strings',
    complexity: 'O(1) for each subcommand specified, plus O(N) in the length of the string if it writes',
    syntax:
      'key [operation=(get-block=GET encoding offset)|(write=[overflow-block=OVERFLOW WRAP|SAT|FAIL] (write-operation=(set-block=SET encoding offset value:integer)|(incrby-block=INCRBY encoding offset increment)))]...',
  },
]);
