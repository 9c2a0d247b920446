/** Formats the measured behaviour of policies in a network partition as a table for docs/concepts/consistency.md. */

import { type Measured, type Outcome, POLICIES, SITUATIONS, type SideOutcome } from './measure.ts';

/** The page's word for the replies to one side's write and read. */
const sideWords: Readonly<Record<string, string>> = {
  'ok own': 'serves',
  'ok TRYAGAIN': 'write-only',
  'TRYAGAIN old': 'stale',
  'TRYAGAIN TRYAGAIN': 'rejects',
};

/** Replies for which the page has no word are shown as they are. */
function sideText({ write, read }: SideOutcome): string {
  const replies = `${write} ${read}`;
  return sideWords[replies] ?? replies;
}

/**
 * Describes the value after healing. The usual one needs no description: that of the last acknowledged write, or the
 * old value if there was none.
 */
function healedText({ sides, healed }: Outcome): string {
  const written = sides.flatMap(({ write }, i) => (write === 'ok' ? [`side ${i + 1}`] : []));
  if (healed === (written.at(-1) ?? 'old')) return written.length > 1 ? '; **loss**' : '';
  return healed === written.join(' + ') ? '; siblings' : `; then ${healed}`;
}

/** A row for each policy, and a column for each network partition. */
export function presetTables(measured: Measured): string {
  const rowOf = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  const rows = POLICIES.map((policy) => {
    const outcomes = SITUATIONS.map(({ name }) => measured.get(policy)!.get(name)!);
    const cells = outcomes.map((outcome) => outcome.sides.map(sideText).join(', ') + healedText(outcome));
    return rowOf([`\`${policy}\``, ...cells]);
  });
  const header = rowOf(['Policy', ...SITUATIONS.map(({ name }) => name.replaceAll('|', '\\|'))]);
  return [header, `|${'---|'.repeat(SITUATIONS.length + 1)}`, ...rows].join('\n');
}
