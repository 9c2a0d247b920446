/** Writes the table of a benchmark into the manual, between the comments `table: NAME` and `end`. */

import { readFileSync, writeFileSync } from 'node:fs';

const pages = ['reference', 'internals'].map(
  (folder) => new URL(`../../docs/${folder}/benchmarks.md`, import.meta.url),
);

export function publish(name: string, table: string): void {
  const marked = new RegExp(`(?<=<!-- table: ${name} -->\\n).*?(?=<!-- end -->)`, 's');
  const page = pages.find((each) => marked.test(readFileSync(each, 'utf8')));
  if (page === undefined) throw new Error(`no page of benchmarks has a marked table "${name}"`);
  writeFileSync(page, readFileSync(page, 'utf8').replace(marked, `\n${table}\n\n`));
}
