/**
 * Empty security settings. Any other setting without a value takes its default. Here the default means no protection, and an
 * empty value usually comes from an unset template variable or an unquoted `#`, so it is an error.
 */

import { readFileSync, statSync } from 'node:fs';
import { SETTINGS } from './schema.ts';
import { holdsPem, PATH_NOT_PEM } from './secrets.ts';
import type { ConfigProblem, MergedSources } from './sources.ts';
import { decodedText, isEmptyValue } from './text.ts';
import { resolveFrom } from './values.ts';

const securityPattern = /^(password|passwordFile|insecure|tls\..+|peers\..+|http\.api|log\.audit)$/;

/** Paths of the settings and sections that must not be empty. */
const securityPaths: readonly string[] = [
  'tls',
  'peers',
  ...SETTINGS.map(({ path }) => path).filter((path) => securityPattern.test(path)),
];

/**
 * The security settings that are given but empty, that name an empty file, or that have a file's content instead of its name.
 * @param configFile relative paths start at its directory
 */
export function emptySecuritySettings(
  merged: MergedSources,
  configFile: string | undefined,
): ConfigProblem[] {
  return securityPaths.flatMap((name) => {
    const path = name.split('.');
    const value = path.reduce<unknown>((within, key) => Object(within)[key], merged.tree);
    const where = merged.whereOf(path);
    if (isEmptyValue(value)) {
      const hint = name === 'password' ? ' (in YAML, quote a password that begins with #, & or !)' : '';
      return [
        { where, message: `a security setting must not be empty; give it a value${hint}, or remove it` },
      ];
    }
    if (!name.endsWith('File') || typeof value !== 'string') return [];
    // The error of opening such a file would print the key.
    if (holdsPem(value)) return [{ where, message: `expected ${PATH_NOT_PEM}` }];
    const file = resolveFrom(configFile, value);
    return isEmptyFile(file) ? [{ where, message: `${file} is empty; fill it, or remove the setting` }] : [];
  });
}

/** A file that cannot be read is reported by the code that uses it. A pipe is not read, since that would consume it. */
function isEmptyFile(path: string): boolean {
  try {
    return statSync(path).isFile() && decodedText(readFileSync(path)).trim() === '';
  } catch {
    return false;
  }
}
