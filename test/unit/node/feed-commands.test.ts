/** The division of a record's commands by the number and the size of their elements. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runToEnd } from '../../../src/base/steps.ts';
import { EffectWriter } from '../../../src/node/execution/effects/effect-writer.ts';
import {
  dividedArguments,
  ELEMENT_ARGUMENTS_MAX,
  ELEMENT_BYTES_MAX,
} from '../../../src/rows/feed-commands.ts';

const lengthsOf = (parts: readonly (readonly string[])[]): number[] => parts.map(({ length }) => length);

test('a command is divided only beyond each limit', () => {
  const members = (count: number): string[] => ['key', ...Array<string>(count).fill('m')];
  assert.deepEqual(dividedArguments('SADD', members(0)), []);
  assert.deepEqual(lengthsOf(dividedArguments('SADD', members(ELEMENT_ARGUMENTS_MAX))), [1025]);
  assert.deepEqual(lengthsOf(dividedArguments('SADD', members(ELEMENT_ARGUMENTS_MAX + 1))), [1025, 2]);
  const long = 'x'.repeat(ELEMENT_BYTES_MAX - 1);
  assert.deepEqual(lengthsOf(dividedArguments('RPUSH', ['key', long, 'a'])), [3]);
  assert.deepEqual(lengthsOf(dividedArguments('RPUSH', ['key', long, 'ab'])), [2, 2]);
});

test('each part has the leading arguments, and whole elements in their order', () => {
  const huge = 'x'.repeat(ELEMENT_BYTES_MAX + 1);
  assert.deepEqual(dividedArguments('HSET', ['key', 'a', huge, 'b', '1', 'c', '2', 'd', huge]), [
    ['key', 'a', huge],
    ['key', 'b', '1', 'c', '2'],
    ['key', 'd', huge],
  ]);
  const ids = Array.from({ length: ELEMENT_ARGUMENTS_MAX + 1 }, (_, at) => `${at}-0`);
  assert.deepEqual(dividedArguments('XACK', ['key', 'group', ...ids])[1], ['key', 'group', '1024-0']);
});

test('a node records large elements in several commands', (context) => {
  const writer = new EffectWriter();
  const write = context.mock.method(writer, 'write');
  const value = new Uint8Array(ELEMENT_BYTES_MAX / 2);
  runToEnd(writer.commands('HSET', 'key', ['a', 'b'], (field) => [field, value]));
  assert.deepEqual(
    write.mock.calls.map(({ arguments: [, , args] }) => args),
    [
      ['key', 'a', value],
      ['key', 'b', value],
    ],
  );
});
