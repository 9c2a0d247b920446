/** The design page and the READMEs: both languages have the same commands and links, and the diagrams are up to date. */

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, test } from 'node:test';
import { diagramFiles } from '../../../scripts/docs/diagrams.ts';
import { isDocumented } from '../../support/console-blocks.ts';
import { anchorsOf, textOf } from '../../support/guide.ts';

const english = textOf('docs/concepts/design.md');
const korean = textOf('docs/concepts/design.ko.md');

function matchesOf(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, match]) => match!);
}

/** The links of each section, sorted, because Korean sentences have another word order. */
function linksOf(text: string): string[][] {
  return text.split(/^#+ /m).map((section) => [...new Set(matchesOf(section, /\]\(([^)\s]+)\)/g))].sort());
}

/** Returns the text with links to English files and headings. A page's link to its twin becomes one to itself. */
function withEnglishLinks(text: string): string {
  const anchorOf = (anchor: string): string | undefined =>
    anchorsOf(english)[anchorsOf(korean).indexOf(anchor)];
  return text
    .replace(/(?<=design\.ko\.md#)[^)]+/g, (anchor) => anchorOf(anchor) ?? anchor)
    .replace(/\.ko\.(md|svg)/g, '.$1');
}

describe('the design page', () => {
  test('has the same transcripts in both languages', () => {
    const blocks = /^```(.*?)^```$/gms;
    assert.deepEqual(matchesOf(korean, blocks), matchesOf(english, blocks));
  });

  test('has the same commands in the text of both languages', () => {
    const commands = /`((?:npm|npx|redis-cli) [^`]+)`/g;
    assert.deepEqual(matchesOf(korean, commands), matchesOf(english, commands));
  });

  test('has the same links in each section of both languages', () => {
    assert.deepEqual(linksOf(withEnglishLinks(korean)), linksOf(withEnglishLinks(english)));
  });

  test('is linked in the same way from both READMEs, which name each of its concepts', () => {
    const designLinks = (file: string): string[] =>
      [...new Set(matchesOf(withEnglishLinks(textOf(file)), /\]\((docs\/[\w/]+\/design[^)]+)\)/g))].sort();
    assert.deepEqual(designLinks('README.ko.md'), designLinks('README.md'));
    const concepts = english.split(/^(?=## )/m).filter((section) => section.includes('**Watch**'));
    assert.ok(concepts.length >= 12, `${concepts.length} concepts`);
    for (const section of concepts) {
      const link = `docs/concepts/design.md#${anchorsOf(section)[0]}`;
      assert.ok(designLinks('README.md').includes(link), `README.md lacks ${link}`);
    }
  });

  test('links only to tours that exist', () => {
    const sources = readdirSync(new URL('../../../page', import.meta.url)).filter((file) =>
      file.startsWith('tour'),
    );
    const tours = sources.flatMap((file) => matchesOf(textOf(`page/${file}`), /id: '([\w-]+)',\s+name:/g));
    const linked = matchesOf(english, /#trial\/([^)]+)\)/g);
    assert.ok(linked.length >= 12, `${linked.length} links`);
    assert.deepEqual(
      linked.filter((id) => !tours.includes(id)),
      [],
    );
  });

  test('has up-to-date diagrams', () => {
    for (const [path, text] of diagramFiles())
      assert.ok(textOf(path) === text, `${path} is out of date: npm run docs -- diagrams`);
  });

  test('has transcripts in which only an ellipsis matches other output', () => {
    assert.ok(isDocumented('a\nb (1)\nc\nd\n', ['…', 'b (…)', '…']));
    assert.ok(!isDocumented('a\nb\n', ['a']));
    assert.ok(!isDocumented('a\nb\n', ['a…']));
    assert.ok(!isDocumented('abc\n', ['a.c']));
    assert.ok(!isDocumented('ERR\n', []));
  });
});
