/**
 * The value types of settings, each with its parser and a description of what it expects.
 *
 * A setting is a zod type, so zod handles structure, nesting and collecting all problems. The messages are
 * custom, because "expected a size such as 64MiB, found "lots"" is more useful than "invalid_type".
 */

import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { readToken } from '../../adapters/pki/join-token.ts';
import { SITE_NAME_PATTERN, SITE_NAME_SYNTAX } from '../../ring/sites.ts';
import { mayHoldSecret } from './secrets.ts';

/** The subset of JSON Schema used to describe values to editors. Omitted fields impose no constraint. */
export interface ValueSchema {
  readonly type?: string;
  readonly enum?: readonly (string | number | boolean)[];
  readonly pattern?: string;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly anyOf?: readonly ValueSchema[];
  readonly items?: ValueSchema;
  readonly properties?: Readonly<Record<string, ValueSchema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: boolean;
  readonly minProperties?: number;
  readonly description?: string;
}

/** A value type. `read` returns undefined for an invalid value. */
export interface ValueType<T> {
  /** Completes "expected …". */
  readonly expected: string;
  readonly read: (value: unknown) => T | undefined;
  /** Take a flag or a variable verbatim, instead of parsing it as YAML. */
  readonly text?: boolean;
  /** No message may show the value. */
  readonly isSecret?: boolean;
  readonly schema?: ValueSchema;
  /** Formats a default for display. Default: `String`. */
  readonly write?: (value: T) => string;
}

/** Records a problem of the setting at `path`. */
export type Report = (path: readonly (string | number)[], message: string) => void;

/** Resolves a path in a setting against the directory of the configuration file, or else the working directory. */
export function resolveFrom(file: string | undefined, path: string): string {
  return resolve(file === undefined ? '' : dirname(file), path);
}

const hidden = 'a value that is not shown, because it may hold a secret';

/** Formats a value for an error message, truncated to one short line. */
export function show(value: unknown): string {
  const text = JSON.stringify(value) ?? String(value);
  if (mayHoldSecret(text)) return hidden;
  return text.length > 60 ? `${text.slice(0, 57)}...` : text;
}

/**
 * Normalizes a string: converts the full-width characters of East Asian keyboards, trims it, and removes the
 * quotes that Docker leaves on a variable.
 */
function normalized(value: unknown): unknown {
  if (typeof value !== 'string') return value;
  const text = value.normalize('NFKC').trim();
  return /^(["'])[^"']*\1$/.test(text) ? text.slice(1, -1) : text;
}

const namePattern = /^[A-Za-z0-9._-]{1,64}$/;

export const SITE_NAME: ValueType<string> = {
  expected: SITE_NAME_SYNTAX,
  text: true,
  schema: { type: 'string', pattern: SITE_NAME_PATTERN.source },
  read: (value) => {
    const name = typeof value === 'number' ? String(value) : value;
    return typeof name === 'string' && SITE_NAME_PATTERN.test(name) ? name : undefined;
  },
};

export const NAME: ValueType<string> = {
  expected: '1 to 64 chars of A-Z a-z 0-9 . _ -',
  text: true,
  schema: { type: 'string', pattern: namePattern.source },
  read: (value) => {
    const name = normalized(value);
    return typeof name === 'string' && namePattern.test(name) ? name : undefined;
  },
};

export const TEXT: ValueType<string> = {
  expected: 'text (in quotes, if it looks like a number)',
  text: true,
  schema: { type: 'string', pattern: '.' },
  read: (value) => (typeof value === 'string' && value !== '' ? value : undefined),
};

export const SECRET: ValueType<string> = { ...TEXT, isSecret: true };

export const HOST: ValueType<string> = {
  expected: 'a host name or an address, without a port',
  text: true,
  schema: { type: 'string', pattern: '^[^\\s/\\]"\']+$' },
  read: (value) => {
    const host = normalized(value);
    return typeof host === 'string' && /^[^\s/\]"'@]+$/.test(host) ? host : undefined;
  },
};

/** Includes the yes/no forms of YAML 1.1 and Redis. Quoted values are accepted too. */
const booleans: Readonly<Record<string, boolean>> = {
  true: true,
  yes: true,
  on: true,
  1: true,
  false: false,
  no: false,
  off: false,
  0: false,
};

export const FLAG: ValueType<boolean> = {
  expected: 'true or false',
  schema: { type: 'boolean' },
  read: (value) => {
    const word = String(normalized(value)).toLowerCase();
    return Object.hasOwn(booleans, word) ? booleans[word] : undefined;
  },
};

/** Reads a YAML list, or comma-separated text with optional brackets. */
function listOf(value: unknown): readonly unknown[] | undefined {
  if (Array.isArray(value)) return value.map(normalized);
  if (typeof value !== 'string') return undefined;
  const text = value.trim();
  const inner = /^\[.*\]$/s.test(text) ? text.slice(1, -1) : text;
  return inner.trim() === '' ? [] : inner.split(',').map(normalized);
}

/**
 * A list of strings.
 *
 * @param pattern an approximate pattern of one item, for editors
 * @param parseItem normalizes one item, or returns undefined if it is invalid
 */
export function stringList(
  expected: string,
  pattern: string,
  parseItem: (word: string) => string | undefined,
): ValueType<readonly string[]> {
  return {
    expected,
    text: true,
    schema: {
      anyOf: [
        { type: 'array', items: { type: 'string', pattern: `^(${pattern})$` } },
        { type: 'string', pattern: `^(${pattern})(, *(${pattern}))*$` },
      ],
    },
    read: (value) => {
      const list = listOf(value)?.map((word) => (typeof word === 'string' ? parseItem(word) : undefined));
      return list?.every((word) => word !== undefined) ? list : undefined;
    },
    write: (value) => (value.length === 0 ? '[]' : value.join(', ')),
  };
}

export const HTTPS_PREFIX = 'https://';
const addressPattern = /^(?:https?:\/\/)?([^:[\]\s/,]+|\[[0-9a-fA-F:.]+\]):(\d{1,5})\/?$/;

const addressesExpected = 'HTTP addresses of members, such as https://10.0.0.1:8371, or a token';
const addresses = stringList(
  addressesExpected,
  '(https?://)?[^\\s,/]+:[0-9]+/?|dure-join-[^\\s,]+',
  (word) => {
    if (readToken(word) !== undefined) return word;
    const [, host, port] = addressPattern.exec(word) ?? [];
    const scheme = word.startsWith(HTTPS_PREFIX) ? HTTPS_PREFIX : '';
    return Number(port) >= 1 && Number(port) <= 65_535 ? `${scheme}${host}:${Number(port)}` : undefined;
  },
);

/**
 * HTTP addresses, normalized to `host:port` or `https://host:port`, or join tokens, which are left unchanged. An empty string is an
 * error, because the node would bootstrap a new cluster.
 */
export const ADDRESSES: ValueType<readonly string[]> = {
  ...addresses,
  read: (value) => (value === '' ? undefined : addresses.read(value)),
};

export function choice<const T extends string>(values: readonly T[]): ValueType<T> {
  return {
    expected: `one of ${values.join(', ')}`,
    text: true,
    schema: { enum: [...values] },
    read: (value) => {
      const word = normalized(value);
      return typeof word === 'string' ? values.find((each) => each === word.toLowerCase()) : undefined;
    },
  };
}

/** Reads a number, which may be quoted (as templates write it) and have `_` as a thousands separator. */
function numberOf(value: unknown): number | undefined {
  const text = normalized(value);
  if (typeof text === 'number') return text;
  return typeof text === 'string' && /^\d+(_\d{3})*(\.\d+)?$/.test(text)
    ? Number(text.replaceAll('_', ''))
    : undefined;
}

/** A number from `min` to `max`. */
export function number(min: number, max: number, isInteger: boolean): ValueType<number> {
  const kind = isInteger ? 'a whole number' : 'a number';
  return {
    expected:
      max === Number.MAX_SAFE_INTEGER ? `${kind} of at least ${min}` : `${kind} from ${min} to ${max}`,
    schema: { type: isInteger ? 'integer' : 'number', minimum: min, maximum: max },
    read: (value) => {
      const found = numberOf(value);
      const isInRange = found !== undefined && found >= min && found <= max;
      return isInRange && (!isInteger || Number.isInteger(found)) ? found : undefined;
    },
  };
}

export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): ValueType<number> {
  return number(min, max, true);
}

export const PORT: ValueType<number> = { ...integer(1, 65535), expected: 'a port, 1 to 65535' };
export const PORT_OR_NONE: ValueType<number> = {
  ...integer(0, 65535),
  expected: 'a port, 1 to 65535, or 0 for none',
};

const sizeUnits: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  k: 1024,
  m: 1024 ** 2,
  g: 1024 ** 3,
  t: 1024 ** 4,
};

/** Bytes: a number, or text with a unit (64MiB, 64mb, 64Mi, 64m). As in Redis, `64mb` means 64 x 1024 x 1024. */
export function bytes(min: number, max: number = Number.MAX_SAFE_INTEGER): ValueType<number> {
  const most = max === Number.MAX_SAFE_INTEGER ? '' : ` and at most ${max}`;
  return {
    expected: `a size such as 65536, 64KiB or 1GiB, at least ${min}${most} bytes`,
    schema: withUnitSchema(min, max, '[kKmMgGtT]?i?[bB]?'),
    read: (value) => inRange(withUnit(value, sizeUnits, /(?<=[kmgt])i?b?$/), min, max),
    write: (value) => inLargestUnit(value, { MiB: 1024 ** 2, KiB: 1024 }, ''),
  };
}

const durationUnits: Readonly<Record<string, number>> = {
  '': 1,
  ms: 1,
  s: 1000,
  sec: 1000,
  second: 1000,
  m: 60_000,
  min: 60_000,
  minute: 60_000,
  h: 3_600_000,
  hour: 3_600_000,
  d: 86_400_000,
  day: 86_400_000,
};

/** Milliseconds: a number, or text with a unit. */
export function duration(min: number, max: number = 24 * 3_600_000): ValueType<number> {
  return {
    expected: `a duration such as 500ms, 2s or 1m, from ${min} to ${max} ms`,
    schema: withUnitSchema(min, max, '(ms|s|m|h|d)'),
    read: (value) => inRange(withUnit(value, durationUnits, /(?<=..)s$/), min, max),
    write: (value) => inLargestUnit(value, { m: 60_000, s: 1000 }, 'ms'),
  };
}

/** The schema of a number with an optional unit. A pattern cannot check the range of the text form. */
function withUnitSchema(minimum: number, maximum: number, unit: string): ValueSchema {
  const text = { type: 'string', pattern: `^[0-9]+(\\.[0-9]+)? ?${unit}$` };
  return { anyOf: [{ type: 'integer', minimum, maximum }, text] };
}

function inLargestUnit(value: number, units: Readonly<Record<string, number>>, smallest: string): string {
  if (value === 0) return '0';
  const unit = Object.entries(units).find(([, size]) => value % size === 0);
  return unit === undefined ? `${value}${smallest}` : `${value / unit[1]}${unit[0]}`;
}

/** @param ending an optional suffix of the unit, such as the plural `s` */
function withUnit(
  value: unknown,
  units: Readonly<Record<string, number>>,
  ending: RegExp,
): number | undefined {
  const [, digits, letters = ''] = /^([\d._]+)\s*([a-z]*)$/i.exec(String(normalized(value))) ?? [];
  const number = numberOf(digits);
  const word = letters.toLowerCase();
  const unit = units[word] ?? units[word.replace(ending, '')];
  return number === undefined || unit === undefined ? undefined : Math.round(number * unit);
}

function inRange(value: number | undefined, min: number, max: number): number | undefined {
  return value !== undefined && Number.isInteger(value) && value >= min && value <= max ? value : undefined;
}

/** A setting's metadata. */
export interface SettingMetadata {
  readonly description: string;
  readonly expected: string;
  /** Take a flag or a variable verbatim, instead of parsing it as YAML. */
  readonly text: boolean;
  /** The default as a user would write it, or a description of how it is derived. */
  readonly defaultText: string;
  readonly schema?: ValueSchema | undefined;
  readonly isRequired?: boolean;
}

const metadataByType = new WeakMap<object, SettingMetadata>();

/** Returns a setting's metadata, or undefined for a section. */
export function metadataOf(type: object): SettingMetadata | undefined {
  return metadataByType.get(type);
}

/** A setting with a default, which applies if it is absent or empty (`key:`). */
export function setting<T>(kind: ValueType<T>, defaultValue: NoInfer<T>, description: string): z.ZodType<T> {
  return withDefault(kind, description, (kind.write ?? String)(defaultValue), defaultValue);
}

/** An optional setting. `defaultValue` describes the behaviour if it is absent. */
export function optional<T>(
  kind: ValueType<T>,
  defaultValue: string,
  description: string,
): z.ZodType<T | undefined> {
  return withDefault(kind, description, defaultValue, undefined);
}

/** A required setting. */
export function required<T>(kind: ValueType<T>, description: string): z.ZodType<T> {
  return describe(
    z
      .unknown()
      .optional()
      .transform((value, context) => readOrReport(kind, value, context)),
    { ...metadataFor(kind, description), defaultText: '(must be given)', isRequired: true },
  );
}

function withDefault<T, I extends T | undefined>(
  kind: ValueType<T>,
  description: string,
  defaultText: string,
  initial: I,
): z.ZodType<T | I> {
  const type = z
    .unknown()
    .optional()
    .transform((value, context): T | I =>
      value === undefined || value === null ? initial : readOrReport(kind, value, context),
    );
  return describe(type, { ...metadataFor(kind, description), defaultText });
}

function metadataFor<T>(
  { expected, text, schema }: ValueType<T>,
  description: string,
): Omit<SettingMetadata, 'defaultText'> {
  return { description, expected, text: text ?? false, schema };
}

/** Attaches metadata to a setting that has a custom zod type. */
export function describe<T extends z.ZodType>(type: T, metadata: SettingMetadata): T {
  metadataByType.set(type, metadata);
  return type;
}

function readOrReport<T>(kind: ValueType<T>, value: unknown, context: z.core.$RefinementCtx): T {
  const result = kind.read(value);
  if (result !== undefined) return result;
  const found = value === undefined || value === null ? 'nothing' : kind.isSecret ? hidden : show(value);
  context.issues.push({
    code: 'custom',
    message: `expected ${kind.expected}; found ${found}`,
    input: value,
  });
  return z.NEVER;
}

/** Returns the value if it is a mapping of names to values. */
export function fieldsOf(value: unknown): Record<string, unknown> | undefined {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
    ? (value as Record<string, unknown>)
    : undefined;
}
