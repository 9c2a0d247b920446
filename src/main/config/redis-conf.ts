/**
 * Recognizes a `redis.conf` that was given as a configuration, and translates it for the error message. A value is shown
 * only if its directive has an equivalent and the value has the expected form, so no password can be.
 */

import { EVICTION_POLICIES } from '../../node/api/eviction.ts';

/** Returns the YAML value for a directive's first argument, or undefined if that is not valid. */
type Convert = (word: string) => string | undefined;

const matching =
  (pattern: RegExp): Convert =>
  (word) =>
    pattern.test(word) ? word : undefined;
const among =
  (values: Readonly<Record<string, string>>): Convert =>
  (word) =>
    new Map(Object.entries(values)).get(word.toLowerCase());
const count = matching(/^\d+$/);
const path: Convert = (word) => (/^[\w .:/\\-]+$/.test(word) ? JSON.stringify(word) : undefined);
const withUnit =
  (unit: string): Convert =>
  (word) =>
    count(word)?.concat(unit);

/** In Redis, `1k` is 1000 bytes and `1kb` is 1024. */
const size: Convert = (word) => {
  const [, digits, unit, suffix] = /^(\d+)([kmg]?)(b?)$/.exec(word.toLowerCase()) ?? [];
  if (!unit) return digits;
  if (suffix === 'b') return `${digits}${unit.toUpperCase()}iB`;
  return String(Number(digits) * 1000 ** ('kmg'.indexOf(unit) + 1));
};

/** A leading `-` marks an address as optional. */
const address: Convert = (word) => {
  const host = word
    .replace(/^-/, '')
    .replace(/^\*$/, '0.0.0.0')
    .replace(/^::\*$/, '::');
  return /^[\w.:-]+$/.test(host) ? JSON.stringify(host) : undefined;
};

const levels = { debug: 'debug', verbose: 'debug', notice: 'info', warning: 'warn', nothing: 'silent' };

/** `everysec` is in the file that Redis ships, so it does not show that the user chose to risk writes. */
const alwaysInstead =
  'always  # interval is like appendfsync everysec: faster, but a power loss can lose writes';

const equivalents: ReadonlyMap<string, readonly [setting: string, convert: Convert]> = new Map([
  ['bind', ['bind', address]],
  ['port', ['ports.resp', count]],
  ['tls-port', ['ports.resp', (word) => (word === '0' ? undefined : count(word))]],
  ['dir', ['dataDir', path]],
  ['requirepass', ['passwordFile', () => 'password.txt  # put the value of requirepass in this file']],
  ['protected-mode', ['protectedMode', among({ yes: 'true', no: 'false' })]],
  ['maxmemory', ['storage.memoryBytesMax', size]],
  ['maxmemory-policy', ['storage.evictionPolicy', (word) => EVICTION_POLICIES.find((name) => name === word)]],
  ['appendonly', ['storage.engine', among({ yes: 'disk' })]],
  [
    'appendfsync',
    ['storage.durability', among({ always: 'always', everysec: alwaysInstead, no: alwaysInstead })],
  ],
  ['maxclients', ['limits.clientsMax', count]],
  ['timeout', ['limits.idleTimeoutMs', withUnit('s')]],
  ['lua-time-limit', ['limits.scriptTimeMs', withUnit('ms')]],
  ['busy-reply-threshold', ['limits.scriptTimeMs', withUnit('ms')]],
  ['notify-keyspace-events', ['notifyKeyspaceEvents', matching(/^[Ag$lshzxetdnKEm]+$/)]],
  ['loglevel', ['log.level', among(levels)]],
  ['tls-cert-file', ['tls.certificateFile', path]],
  ['tls-key-file', ['tls.keyFile', path]],
  ['tls-ca-cert-file', ['tls.clientAuthorityFile', path]],
]);

/** Directives whose purpose a command serves. */
const remedies: ReadonlyMap<string, string> = new Map([
  ['user', 'ACL SETUSER'],
  ['aclfile', 'ACL SETUSER'],
  ['rename-command', 'ACL SETUSER'],
  ['save', 'dure backup'],
  ['replicaof', 'dure node join'],
  ['slaveof', 'dure node join'],
  ['slowlog-log-slower-than', 'CONFIG SET'],
  ['slowlog-max-len', 'CONFIG SET'],
]);

const otherDirectives =
  /^(include|daemonize|logfile|pidfile|databases|dbfilename|loadmodule|sentinel|(master|primary)(auth|user)|(tcp|tls|cluster|repl|replica|aof)-.+)$/;

interface Directive {
  readonly name: string;
  readonly word: string;
}

/** A directive is a name, a space and an argument. A YAML key is followed by a colon instead. */
function directiveOf(line: string): Directive | undefined {
  const [, name, , quoted, plain] =
    /^([a-z][a-z0-9_-]*)\s+(?:(["'])(.*?)\2|([^\s:=]\S*|::\S*))/i.exec(line) ?? [];
  return name === undefined ? undefined : { name: name.toLowerCase(), word: quoted ?? plain! };
}

/** Returns the error message for a configuration of Redis or Valkey, and undefined for any other text. */
export function redisConfMessage(text: string): string | undefined {
  const lines = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  const directives = lines.flatMap((line) => directiveOf(line) ?? []);
  const isKnown = ({ name }: Directive): boolean =>
    equivalents.has(name) || remedies.has(name) || otherDirectives.test(name);
  if (2 * directives.length <= lines.length || !directives.some(isKnown)) return undefined;

  // As in Redis, the last line of a directive counts.
  const words = new Map(directives.map(({ name, word }) => [name, word]));
  const settings = new Map<string, string>();
  for (const [name, [setting, convert]] of equivalents) {
    const word = words.get(name);
    const isUnused = name === 'tls-ca-cert-file' && words.get('tls-auth-clients') === 'no';
    const value = word && !isUnused ? convert(word) : undefined;
    if (value !== undefined) settings.set(setting, value);
    if (value !== undefined || word === '') words.delete(name);
  }
  const others = [...words.keys()].map((name) =>
    remedies.has(name) ? `${name} (use ${remedies.get(name)})` : name,
  );
  return [
    'this is a Redis configuration, and Dure reads YAML.',
    ...(settings.size > 0
      ? ['Save these equivalent settings in a new file, and pass that to --config:']
      : []),
    ...yamlOf(settings).map((line) => `  ${line}`),
    ...(others.length > 0 ? [`These have no equivalent setting: ${others.join(', ')}.`] : []),
  ].join('\n    ');
}

function yamlOf(settings: ReadonlyMap<string, string>): string[] {
  const sections = Map.groupBy(settings, ([setting]) => setting.split('.')[0]!);
  return [...sections].flatMap(([section, own]) =>
    settings.has(section)
      ? [`${section}: ${settings.get(section)}`]
      : [`${section}:`, ...own.map(([setting, value]) => `  ${setting.split('.')[1]}: ${value}`)],
  );
}
