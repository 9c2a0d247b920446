/** Writes the table of a benchmark into the manual. */

import { readFileSync, writeFileSync } from 'node:fs';

const page = new URL('../../docs/reference/benchmarks.md', import.meta.url);

export function publish(benchmark: string, table: string): void {
  const marked = new RegExp(`(?<=<!-- table of the ${benchmark} benchmark -->\\n).*?(?=<!-- end -->)`, 's');
  const text = readFileSync(page, 'utf8');
  if (!marked.test(text))
    throw new Error(`${page.pathname} has no marked table of the ${benchmark} benchmark`);
  writeFileSync(page, text.replace(marked, `\n${table}\n\n`));
}
