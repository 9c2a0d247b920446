/**
 * Generates the measured parts of docs/concepts/consistency.md: the tables of each policy's behaviour in a network
 * partition (argument `tables`), and the transcripts of the experiments in examples/consistency (argument: the name of one).
 * Tests repeat the runs and compare them with the page.
 */

import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { measure } from './policies/measure.ts';
import { presetTables } from './policies/table.ts';

const file = fileURLToPath(new URL('../../docs/concepts/consistency.md', import.meta.url));
const tablesPart = 'what each policy does: made by npm run docs -- policies';
const experimentTimeoutMs = 120_000;

/** File names of the experiments in examples/consistency. */
export const EXPERIMENTS: readonly string[] = [
  '01-quorum',
  '02-partition',
  '03-siblings',
  '04-sloppy-stale-read',
  '05-last-write-wins',
  '06-latency',
  '07-deletes-and-expiry',
  '08-unknown',
];

/**
 * Masks what varies between runs: measured times, and the reasons given in errors (an unresponsive node may be
 * detected by the failure detector or by the request's deadline).
 */
export function comparable(transcript: string): string {
  return transcript
    .replace(/ +[\d.]+ (ms|s)\b/g, ' … $1')
    .replace(/\(error\) ([A-Z]+) [^;\n]*;/g, '(error) $1 …;')
    .trim();
}

export function consistencyDocument(): string {
  return readFileSync(file, 'utf8');
}

/** Path of an experiment's script. */
export function experimentFile(name: string): string {
  return fileURLToPath(new URL(`../../examples/consistency/${name}.ts`, import.meta.url));
}

interface Span {
  readonly from: number;
  readonly to: number;
}

function spanOf(document: string, part: string): Span {
  const begin = `<!-- ${part} -->\n`;
  const from = document.indexOf(begin);
  const to = document.indexOf('\n<!-- end -->', from);
  if (from < 0 || to < 0) throw new Error(`docs/concepts/consistency.md lacks the markers of "${part}"`);
  return { from: from + begin.length, to };
}

function partOf(document: string, part: string): string {
  const { from, to } = spanOf(document, part);
  return document.slice(from, to).trim();
}

function withPart(document: string, part: string, text: string): string {
  const { from, to } = spanOf(document, part);
  return `${document.slice(0, from)}\n${text}\n${document.slice(to)}`;
}

/** Returns the tables that are currently in the page. */
export function documentedTables(document: string): string {
  return partOf(document, tablesPart);
}

function transcriptPart(name: string): string {
  return `transcript of ${name}`;
}

/** Returns the transcript of an experiment that is currently in the page. */
export function documentedTranscript(document: string, name: string): string {
  return partOf(document, transcriptPart(name))
    .replace(/^```text\n/, '')
    .replace(/\n```$/, '');
}

function runExperiment(name: string): string {
  const { status, stdout, stderr } = spawnSync(process.execPath, [experimentFile(name)], {
    encoding: 'utf8',
    timeout: experimentTimeoutMs,
  });
  if (status !== 0) throw new Error(`${name} failed:\n${stdout}\n${stderr}`);
  return stdout.trim();
}

if (import.meta.main) {
  let document = consistencyDocument();
  const [only] = process.argv.slice(2);
  if (only === undefined || only === 'tables') {
    document = withPart(document, tablesPart, presetTables(await measure()));
  }
  for (const name of EXPERIMENTS) {
    if (only !== undefined && only !== name) continue;
    const transcript = runExperiment(name);
    document = withPart(document, transcriptPart(name), `\`\`\`text\n${transcript}\n\`\`\``);
  }
  writeFileSync(file, document);
  process.stdout.write(`wrote ${file}\n`);
}
