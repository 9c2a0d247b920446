/** Formats the measured behaviour of policies in a network partition as tables for docs/concepts/consistency.md. */

import { type Measured, type Outcome, POLICIES, SITUATIONS, type Situation } from './measure.ts';

/** Describes the value after healing, and any acknowledged write that was lost. */
function healedText(outcome: Outcome, situation: Situation): string {
  const names = situation.sides.map((_, i) => `side ${i + 1}`);
  const seen = outcome.healed.split(' + ');
  const shown = seen.length > 1 ? `${seen.join(' and ')}, as siblings` : outcome.healed;
  const lost = names.filter((name, i) => outcome.sides[i]!.write === 'ok' && !seen.includes(name));
  return lost.length === 0 ? shown : `${shown}; ${lost.join(' and ')} lost`;
}

function codeText(outcome: string): string {
  return /^[A-Z]+$/.test(outcome) ? `\`${outcome}\`` : outcome;
}

/** Formats one situation: a row for each policy, two columns for each side. */
function tableOf(measured: Measured, situation: Situation): string {
  const headers = situation.sides.flatMap((side, i) => {
    const nodes = side.map((node) => `n${node}`).join(' ');
    return [`side ${i + 1} (${nodes}): write`, 'read'];
  });
  const lines = [
    `| ${['Policy', ...headers, 'after healing'].join(' | ')} |`,
    `|${'---|'.repeat(headers.length + 2)}`,
  ];
  for (const policy of POLICIES) {
    const outcome = measured.get(policy)!.get(situation.name)!;
    const cells = outcome.sides.flatMap(({ write, read }) => [codeText(write), codeText(read)]);
    lines.push(`| ${[`\`${policy}\``, ...cells, healedText(outcome, situation)].join(' | ')} |`);
  }
  return lines.join('\n');
}

/** All tables, each under its heading. */
export function presetTables(measured: Measured): string {
  return SITUATIONS.map(
    (situation) => `**${situation.name.replaceAll('|', '\\|')}**\n\n${tableOf(measured, situation)}`,
  ).join('\n\n');
}
