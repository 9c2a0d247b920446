/**
 * Restricted users, and data that each of them must not see. The walks over all commands and all routes share them.
 *
 * Every forbidden name and value contains a marker. The walks never send those names, because many replies repeat their
 * request. They send the names in `GUESSED`, whose values are marked.
 */

export type Words = readonly string[];

/** A key of each type, in databases 0 and 5. */
export const GUESSED: Words = ['string', 'json', 'hash', 'list', 'set', 'zset', 'stream'].map(
  (type) => `{guess}${type}`,
);

export const OTHER_DATABASE = '5';
export const PASSWORD = 'pw';

export interface RestrictedUser {
  readonly rules: string;
  readonly forbidden: RegExp;
}

export const RESTRICTED_USERS: Readonly<Record<string, RestrictedUser>> = {
  'by-key': { rules: '~own:* &* +@all', forbidden: /db\d(name|value)/ },
  'by-access': { rules: '%W~* &* +@all', forbidden: /db\dvalue/ },
  'by-database': { rules: '~* &* +@all -select', forbidden: /db5(name|value)/ },
  'by-database-list': { rules: '~* &* +@all -select +select|3', forbidden: /db5(name|value)/ },
  'by-channel': { rules: '~* &own.* +@all', forbidden: /channel(name|value)/ },
  'by-command': { rules: '~* &* +@connection -select +info', forbidden: /(db\d|channel)value|db5name/ },
};

/** An unrestricted user shows which replies can contain a marker at all. */
export const UNRESTRICTED = 'root';
export const ANY_MARKER: RegExp = /(db\d|channel)(name|value)/;

export const USER_SETUP: readonly Words[] = [
  ...Object.entries(RESTRICTED_USERS).map(([name, { rules }]) => [name, rules]),
  [UNRESTRICTED, '~* &* +@all'],
].map(([name, rules]) => ['ACL', 'SETUSER', name!, 'reset', 'on', `>${PASSWORD}`, ...rules!.split(' ')]);

/** Returns the commands of `each` for both databases. They end in database 0. */
function inBothDatabases(each: (name: string, value: string) => readonly string[]): readonly Words[] {
  return [OTHER_DATABASE, '0']
    .flatMap((database) => [`SELECT ${database}`, ...each(`db${database}name`, `db${database}value`)])
    .map((line) => line.split(' '));
}

/** Makes the node log every command and keep a feed. */
export const SERVER_SETUP: readonly Words[] = [
  ...[
    'CONFIG SET slowlog-log-slower-than 0 commandlog-request-larger-than 0 commandlog-reply-larger-than 0',
    'DURE.CHANGES ENABLE',
  ].map((line) => line.split(' ')),
  ...inBothDatabases((name) => [`DURE.POLICY SET ${name}-siblings: R=1 W=1 SIBLINGS`]),
];

export const GUESSED_DATA: readonly Words[] = inBothDatabases((_, value) => [
  `DEL ${GUESSED.join(' ')}`,
  `SET {guess}string "${value}"`,
  `JSON.SET {guess}json $ {"a":"${value}"}`,
  `HSET {guess}hash a ${value}`,
  `RPUSH {guess}list ${value} ${value}`,
  `SADD {guess}set ${value}`,
  `ZADD {guess}zset 1 ${value}`,
  `XADD {guess}stream 1-1 a ${value}`,
]);

/** What the other users of the cluster do. A node times one command in eight, so those for its logs are repeated. */
export const TRAFFIC: readonly Words[] = inBothDatabases((name, value) => [
  // The status names the prefix of the key with the most siblings.
  `DEL ${name}-siblings:1`,
  ...Array.from({ length: name === 'db5name' ? 3 : 1 }, () => `SET ${name}-siblings:1 ${value}`),
  ...Array.from({ length: 8 }, () => `SET ${name}:1 ${value}`),
  `COPY missing db5name:copy DB ${OTHER_DATABASE}`,
  ...Array.from({ length: 8 }, () => 'PUBLISH channelname channelvalue'),
]);
