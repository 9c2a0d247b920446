/** Writes the table of a benchmark into the manual, between the comments `table: NAME` and `end`. */

import { readFileSync, writeFileSync } from 'node:fs';

const page = new URL('../../docs/reference/benchmarks.md', import.meta.url);

export function publish(name: string, table: string): void {
  const marked = new RegExp(`(?<=<!-- table: ${name} -->\\n).*?(?=<!-- end -->)`, 's');
  const text = readFileSync(page, 'utf8');
  if (!marked.test(text)) throw new Error(`${page.pathname} has no marked table "${name}"`);
  writeFileSync(page, text.replace(marked, `\n${table}\n\n`));
}
