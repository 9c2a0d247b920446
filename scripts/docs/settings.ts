/**
 * The tables of settings in docs/reference/settings.md and docs/operating/autoscaling.md, made from the settings themselves, so that
 * they cannot say what the code does not. `npm run docs -- settings` writes them; a test checks that it was run.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { AUTOSCALE_SETTINGS } from '../../src/main/config/autoscale.ts';
import { SETTINGS } from '../../src/main/config/schema.ts';

const begin = '<!-- settings: made by npm run docs -- settings -->';
const end = '<!-- end of settings -->';

/** A document as it stands, and as it should. */
export interface SettingsDocument {
  readonly file: string;
  readonly now: string;
  readonly wanted: string;
}

function cell(text: string): string {
  return text.replaceAll('|', '\\|');
}

/** The accepted values, without the notation that the settings page explains once. */
function valuesCell(expected: string): string {
  return cell(
    expected
      .replace(/^a (?:duration|size) such as .*? or \w+, /, '')
      .replace(/^(?:a (?:whole )?number |a port, |one of |a )?(?:from |of )?/, '')
      .replace(' (in quotes, if it looks like a number)', '')
      .replace(', or 0 for none', '')
      .replace(/^at least (\d+) and at most/, '$1 to'),
  );
}

const units: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  bytes: { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, ' bytes': 1 },
  ms: { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 },
};

/** Writes a range of bytes or milliseconds in the largest units that are exact, as a user would write the setting. */
function withUnits(values: string): string {
  const [, range, unit] = /^(.*\d) (bytes|ms)$/.exec(values) ?? [];
  if (range === undefined || unit === undefined) return values;
  return range.replace(/[1-9]\d*/g, (digits) => {
    const [name, size] = Object.entries(units[unit]!).find(([, each]) => Number(digits) % each === 0)!;
    return `${Number(digits) / size}${name}`;
  });
}

/** Accepted values that follow from a setting's default and description. */
const obviousValues =
  /^(?:text|true or false|list of members|at least 0 bytes|disk, memory|atomic, split|always, interval)$/;

function settingsTable(): string {
  const rows = SETTINGS.map((setting) => {
    const fallback = cell(String(setting.defaultText ?? ''));
    const first = SETTINGS.find(({ expected }) => expected === setting.expected)!;
    const values = valuesCell(setting.expected);
    const shortValues = first !== setting && values.length > 32 ? `as \`${first.path}\`` : withUnits(values);
    const suffix = obviousValues.test(values) ? '' : ` (${shortValues})`;
    return `| \`${setting.path}\` | ${fallback} | ${setting.description}${suffix} |`;
  });
  return ['| Setting | Default | Meaning (accepted values) |', '|---|---|---|', ...rows].join('\n');
}

function autoscaleTable(): string {
  const rows = AUTOSCALE_SETTINGS.map(
    ({ name, flag, defaultText, description, expected }) =>
      `| \`${name}\` | \`--${flag}\` | ${defaultText} | ${cell(description)} | ${valuesCell(expected)} |`,
  );
  return ['| Setting | Flag | Default | Meaning | Values |', '|---|---|---|---|---|', ...rows].join('\n');
}

function documentOf(name: string, table: string): SettingsDocument {
  const file = fileURLToPath(new URL(`../../docs/${name}`, import.meta.url));
  const now = readFileSync(file, 'utf8');
  const from = now.indexOf(begin);
  const to = now.indexOf(end);
  if (from < 0 || to < from) throw new Error(`docs/${name} lacks the marks ${begin} and ${end}`);
  return { file, now, wanted: `${now.slice(0, from + begin.length)}\n\n${table}\n\n${now.slice(to)}` };
}

export function settingsPage(): SettingsDocument {
  return documentOf('reference/settings.md', settingsTable());
}

export function autoscalingDocument(): SettingsDocument {
  return documentOf('operating/autoscaling.md', autoscaleTable());
}

if (import.meta.main) {
  for (const { file, wanted } of [settingsPage(), autoscalingDocument()]) {
    writeFileSync(file, wanted);
    process.stdout.write(`wrote ${file}\n`);
  }
}
