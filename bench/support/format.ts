/** Formats the numbers and tables of reports. */

export const count = (value: number): string => Math.round(value).toLocaleString('en-US');

/** Formats microseconds as milliseconds, with at least three digits. */
export const ms = (us: number): string => (us / 1000).toFixed(us < 10_000 ? 2 : 1);

/** Returns a Markdown table with aligned columns. The first `left` columns are aligned to the left, the others to the right. */
export function table(head: readonly string[], lines: readonly (readonly string[])[], left: number): string {
  const widths = head.map((title, column) =>
    Math.max(title.length, ...lines.map((line) => line[column]!.length)),
  );
  const cell = (text: string, column: number) =>
    column < left ? text.padEnd(widths[column]!) : text.padStart(widths[column]!);
  const rule = widths.map((width, column) =>
    column < left ? '-'.repeat(width) : `${'-'.repeat(width - 1)}:`,
  );
  return [head, rule, ...lines].map((line) => `| ${line.map(cell).join(' | ')} |`).join('\n');
}
