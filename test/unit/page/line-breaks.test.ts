/** An edit in a `textarea` changes no line break outside the edited range. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { displayed, lineBreakOf, withEdit } from '../../../page/line-breaks.ts';

test('every insertion and deletion in a text with mixed line breaks keeps the others', () => {
  const characters = ['a', '\r\n', '\n', '\r\n', 'b', '\r', 'b', '\n'];
  const value = characters.join('');
  const shown = displayed(value);
  for (let from = 0; from <= characters.length; from++) {
    const edits = [
      ...['x', 'b', '\n'].map((typed) => [from, typed] as const),
      ...characters.slice(from).map((_, more) => [from + more + 1, ''] as const),
    ];
    for (const [to, typed] of edits) {
      const edited = shown.slice(0, from) + typed + shown.slice(to);
      const expected = [...characters.slice(0, from), typed.replace('\n', '\r\n'), ...characters.slice(to)];
      assert.equal(withEdit(value, edited, from + typed.length, lineBreakOf(value)), expected.join(''));
    }
  }
});

test('a text that is pasted over the whole value keeps the line breaks of the unchanged lines', () => {
  assert.equal(withEdit('a\r\nb\nc\rd', 'a\nB\nc\nd', 7, '\r\n'), 'a\r\nB\nc\rd');
});
