/**
 * Merges the sources of settings, in rising precedence: a YAML file, `DURE_…` variables and flags. The result
 * is one plain tree, and the origin of each setting for error messages.
 */

import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { redisConfMessage } from './redis-conf.ts';
import { SETTINGS, type SettingInfo } from './schema.ts';
import { leadingName } from './secrets.ts';
import { decodedText, isEmptyValue, readYaml, withoutLineEnd } from './text.ts';
import { fieldsOf, show } from './values.ts';

/** A configuration problem: its location (`node.yaml:12 storage.engine`) and what was expected. */
export interface ConfigProblem {
  readonly where: string;
  readonly message: string;
}

export interface Sources {
  /** Path of the YAML file, if there is one. */
  readonly file?: string | undefined;
  /** By flag name without dashes, such as `storage-engine`. */
  readonly flags?: ReadonlyMap<string, string>;
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Settings passed by an application instead of a file, in the shape of the YAML file. */
  readonly values?: Readonly<Record<string, unknown>>;
}

export interface MergedSources {
  readonly tree: Readonly<Record<string, unknown>>;
  /** Problems that made a source unreadable. */
  readonly problems: readonly ConfigProblem[];
  readonly warnings: readonly string[];
  /** Describes where the setting at `path` was set. */
  readonly whereOf: (path: readonly (string | number)[]) => string;
  /** Returns true if a flag or a variable set the setting. */
  readonly isOverridden: (path: string) => boolean;
}

type LineLookup = (path: readonly (string | number)[]) => number | undefined;

interface FileRead {
  readonly tree: Record<string, unknown>;
  readonly problems: ConfigProblem[];
  readonly warnings: readonly string[];
  readonly lineOf: LineLookup;
}

/** Reads all sources. Never throws: an unreadable source is reported as a problem. */
export function mergeSources(sources: Sources): MergedSources {
  const file = sources.file === undefined ? undefined : readFile(sources.file);
  const tree: Record<string, unknown> = file?.tree ?? { ...sources.values };
  const problems: ConfigProblem[] = file?.problems ?? [];
  const overridden = new Map<string, string>();
  const override = (info: SettingInfo, text: string, name: string): void => {
    const value = readText(info, text);
    if (value instanceof Error) problems.push({ where: name, message: value.message });
    // Make the path absolute, since `dure dev` copies it into a file in another directory.
    else if (info.path === 'passwordFile' && !isEmptyValue(text)) assign(tree, info.path, resolve(text));
    else assign(tree, info.path, value);
    overridden.set(info.path, name);
  };
  const environment = sources.environment ?? {};
  for (const info of SETTINGS) {
    const text = environment[info.variable];
    if (text !== undefined) override(info, withoutLineEnd(text), info.variable);
  }
  for (const info of SETTINGS) {
    const text = sources.flags?.get(info.flag);
    if (text !== undefined) override(info, text, `--${info.flag}`);
  }
  return {
    tree,
    problems,
    warnings: [...(file?.warnings ?? []), ...unknownVariables(environment), ...quotedPassword(environment)],
    isOverridden: (path) => overridden.has(path),
    whereOf: (path) => {
      const name = path
        .map((part) => (typeof part === 'number' ? `[${part}]` : `.${leadingName(part)}`))
        .join('');
      const displayPath = name.replace(/^\./, '');
      const by = overridden.get(String(path[0])) ?? overridden.get(`${path[0]}.${path[1]}`);
      if (by !== undefined) return `${by} (${displayPath})`;
      const line = file?.lineOf(path);
      return line === undefined ? displayPath : `${sources.file}:${line} ${displayPath}`;
    },
  };
}

function readFile(path: string): FileRead {
  const unreadable = (...problems: ConfigProblem[]): FileRead => ({
    tree: {},
    problems,
    warnings: [],
    lineOf: () => undefined,
  });
  let bytes: Uint8Array;
  let text: string;
  try {
    bytes = readFileSync(path);
    text = decodedText(bytes);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === 'ENOENT' ? 'there is no such file' : `the file cannot be read: ${message}`;
    return unreadable({ where: path, message: reason });
  }
  // The defaults would start another node: without a password, and in another data directory.
  if (text.trim() === '') {
    const message =
      'the file is empty, as after a failed copy or a full disk; restore it, or write {} in it to use the defaults';
    return unreadable({ where: path, message });
  }
  const redisConf = redisConfMessage(text);
  if (redisConf !== undefined) return unreadable({ where: path, message: redisConf });
  const { document, problems, warnings, lineAt } = readYaml(text, bytes);
  if (document === undefined || problems.length > 0) {
    return unreadable(...problems.map(({ line, message }) => ({ where: `${path}:${line}`, message })));
  }
  const tree = fieldsOf(document.toJS() ?? {});
  if (tree === undefined) {
    return unreadable({ where: path, message: 'expected settings, one "name: value" per line' });
  }
  const lineOf: LineLookup = (place) => {
    for (let length = place.length; length > 0; length--) {
      const found = document.getIn(place.slice(0, length), true) as { range?: [number] } | undefined;
      if (found?.range) return lineAt(found.range[0]);
    }
    return undefined;
  };
  const messages = warnings.map(({ line, message }) => `${path}:${line}: ${message}`);
  return {
    tree,
    problems: [],
    warnings: messages,
    lineOf,
  };
}

/** Converts the text of a flag or variable. Text settings are taken verbatim; others are parsed as YAML. */
function readText(info: SettingInfo, text: string): unknown {
  if (info.text) return text;
  const { document, problems } = readYaml(text);
  if (document !== undefined) return document.toJS();
  return new Error(
    `expected ${info.expected}; found ${show(text)}, which cannot be read: ${problems[0]?.message}`,
  );
}

function assign(tree: Record<string, unknown>, path: string, value: unknown): void {
  const [section, key] = path.split('.');
  if (key === undefined) {
    tree[section!] = value;
    return;
  }
  tree[section!] = { ...fieldsOf(tree[section!]), [key]: value };
}

/** Warns of unknown `DURE_…` variables. They are not errors, because a platform may set its own. */
function unknownVariables(environment: Readonly<Record<string, string | undefined>>): string[] {
  const known = new Set(['DURE_CONFIG', 'DURE_USER', ...SETTINGS.map((info) => info.variable)]);
  return Object.keys(environment)
    .filter((name) => name.startsWith('DURE_') && !known.has(name))
    .map((name) => `the variable ${name} is not a setting${suggestion(name, [...known])}`);
}

/** Warns of quotes around the password. Docker keeps the quotes in an env file, but they may be intended. */
function quotedPassword({ DURE_PASSWORD: text }: Readonly<Record<string, string | undefined>>): string[] {
  if (text === undefined || !/^(["']).+\1\s*$/s.test(text)) return [];
  return ['the quotes around DURE_PASSWORD are part of the password; remove them if that is not intended'];
}

/** Returns `; did you mean "engine"?`, or '' if no candidate is close. */
export function suggestion(word: string, candidates: readonly string[]): string {
  let best: string | undefined;
  let bestDistance = Math.max(2, Math.floor(word.length / 3)) + 1;
  for (const candidate of candidates) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best === undefined ? '' : `; did you mean "${best}"?`;
}

/** Levenshtein distance. */
function editDistance(a: string, b: string): number {
  let previous = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = previous[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      row.push(Math.min(replaced, previous[j]! + 1, row[j - 1]! + 1));
    }
    previous = row;
  }
  return previous[b.length]!;
}
