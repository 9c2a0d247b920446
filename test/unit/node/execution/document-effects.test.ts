/** The change feed's commands for a document: a node accepts them, they give the same text, and deriving them takes bounded work. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { writeDocumentEffects } from '../../../../src/node/execution/effects/document-effects.ts';
import type { EffectWriter } from '../../../../src/node/execution/effects/effect-writer.ts';
import { type Tree, trees } from '../../../support/json-trees.ts';
import { clusterWithClient } from '../../../support/pumped-commands.ts';

function commandsOf(before: string, after: string): string[][] {
  const commands: string[][] = [];
  const out: Pick<EffectWriter, 'command'> = {
    command: (...words) =>
      void commands.push(words.map((word) => (typeof word === 'object' ? byteString(word) : String(word)))),
  };
  writeDocumentEffects(out as EffectWriter, 'k', bytesOf(before), bytesOf(after));
  return commands;
}

function assertReplays(before: string, after: string): void {
  const { client } = clusterWithClient('n1', { nodes: 1, replicas: 1 });
  for (const command of [['JSON.SET', 'k', '$', before], ...commandsOf(before, after)])
    assert.doesNotMatch(client.askAndWait(command), /^-/);
  assert.ok(client.askAndWait('JSON.GET k') === `$${after.length}|${after}|`, 'the documents are equal');
}

const zeros = (count: number): string => Array(count).fill(0).join();
const text = (length: number): string => `"${'x'.repeat(length)}"`;

describe("a document's record can be replayed", () => {
  it('after more elements were removed than a path may select', () => {
    assertReplays(`[${zeros(260_000)}]`, `[${zeros(200)}]`);
  });

  it('after a change below a name that is longer than a path may be', () => {
    assertReplays(`{${text(17_000)}:1}`, `{${text(17_000)}:2}`);
  });

  it('after a member was renamed that takes most of the size limit', () => {
    assertReplays(`{"old":${text(4_200_000)}}`, `{"new":${text(4_200_000)}}`);
  });
});

describe('the comparison of two documents', () => {
  const pathsOf = (before: string, after: string): string[] =>
    commandsOf(before, after).map(([, , path]) => path!);

  it('uses no path that valkey-json would read as a JSON Pointer', () => {
    const added = (name: string): string[] =>
      pathsOf(`{"a":{"b":${text(300)}}}`, `{"a":{"b":${text(300)},${JSON.stringify(name)}:1}}`);
    for (const name of ['user/role', 'notes.txt~', '~1', 'a"b', 'a\\b', '\n'])
      assert.deepEqual(added(name), ['$["a"]'], name);
    for (const name of ['', '0', '*', 'a.b', "it's", '[0]'])
      assert.deepEqual(added(name), [`$["a"]["${name}"]`]);
  });

  it('appends to no string that has U+0000, at which valkey-json would cut it', () => {
    const appended = (before: string, rest: string): string | undefined => {
      const start = `${'x'.repeat(300)}${before}`;
      return commandsOf(JSON.stringify(start), JSON.stringify(start + rest))[0]![0];
    };
    assert.deepEqual(
      [appended('\0', 'a'), appended('', '\0a'), appended('\x01', '\x01')],
      ['JSON.SET', 'JSON.SET', 'JSON.STRAPPEND'],
    );
  });

  it('finds one change also in a huge array or object', () => {
    const members = Array.from({ length: 100_000 }, (_, at) => `"${at}":0`).join();
    assert.deepEqual(pathsOf(`{"a":[${zeros(100_000)},0]}`, `{"a":[${zeros(100_000)},1]}`), [
      '$["a"][100000]',
    ]);
    assert.deepEqual(pathsOf(`{"a":{${members},"n":0}}`, `{"a":{${members},"n":10}}`), ['$["a"]["n"]']);
  });

  it('does not list the children of a huge array', () => {
    const pathsOfEnds = (count: number): string[] =>
      pathsOf(`{"a":[0,${zeros(count)},0]}`, `{"a":[1,${zeros(count)},1]}`);
    assert.deepEqual(pathsOfEnds(100_000), ['$["a"]']);
    assert.deepEqual(pathsOfEnds(10_000), ['$["a"][0]', '$["a"][10001]']);
  });

  it('does not scan a large value again at each of many levels', () => {
    const nested = (n: number): string =>
      `[${n},${'['.repeat(100)}${text(2_000_000)},${n}${']'.repeat(100)}]`;
    assert.match(pathsOf(nested(0), nested(1))[1]!, /^\$\[1\](\[0\]){5,20}$/);
  });

  it('gives commands that can be replayed, after any change in a long document', async () => {
    const { client } = clusterWithClient('n1', { nodes: 1, replicas: 1 });
    const long = (tree: Tree): string =>
      JSON.stringify({ first: 'x'.repeat(3000), tree, last: [] }).replaceAll('é', 'e');
    await fc.assert(
      fc.property(trees, trees, trees, (common, old, changed) => {
        const [before, after] = [long([common, old]), long([common, changed])];
        for (const command of [['JSON.SET', 'k', '$', before], ...commandsOf(before, after)])
          client.askAndWait(command);
        assert.equal(client.askAndWait('JSON.GET k'), `$${after.length}|${after}|`);
      }),
      { numRuns: 500 },
    );
  });
});
