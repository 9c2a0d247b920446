/** Edits a value in a `textarea`, which turns every CRLF and CR into LF, and keeps the line breaks that the user did not touch. */

/** Returns the text as a `textarea` holds it. */
export function displayed(text: string): string {
  return text.replace(/\r\n?/g, '\n');
}

/**
 * Applies one edit of the displayed text to the value.
 * @param caret the position in `edited` at which the edit ends. It says which of several equal characters was changed.
 * @param lineBreak stands for each line break that the edit inserts
 */
export function withEdit(value: string, edited: string, caret: number, lineBreak: string): string {
  const before = displayed(value);
  const shorter = Math.min(before.length, edited.length);
  let tail = 0;
  const tailMax = Math.min(shorter, edited.length - caret);
  while (tail < tailMax && before.at(-1 - tail) === edited.at(-1 - tail)) tail++;
  let head = 0;
  while (head + tail < shorter && before[head] === edited[head]) head++;
  // Text that was pasted over a selection may end as the selection did.
  while (head + tail < shorter && before.at(-1 - tail) === edited.at(-1 - tail)) tail++;
  const inserted = edited.slice(head, edited.length - tail).replaceAll('\n', lineBreak);
  return (
    value.slice(0, offsetIn(value, head)) + inserted + value.slice(offsetIn(value, before.length - tail))
  );
}

/** Returns the first kind of line break in a value, which new lines get too. */
export function lineBreakOf(value: string): string {
  return /\r\n?|\n/.exec(value)?.[0] ?? '\n';
}

/** Converts a position in the displayed text into one in the value. */
function offsetIn(value: string, position: number): number {
  let offset = 0;
  for (let at = 0; at < position; at++) offset += value.startsWith('\r\n', offset) ? 2 : 1;
  return offset;
}
