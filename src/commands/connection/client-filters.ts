/** The filters of CLIENT LIST and CLIENT KILL, as in Valkey 9, and the properties of a connection that they test. */

import { byteString, utf8Text } from '../../base/bytes.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import type { Call } from '../table/command.ts';

type Filter = (session: Session) => boolean;

const errorId = errorReply('ERR client-id should be greater than 0');
const filterWords =
  /^(SKIPME|MAXAGE|IDLE|(NOT-)?(ID|TYPE|USER|ADDR|LADDR|NAME|FLAGS|LIB-NAME|LIB-VER|DB|CAPA|IP))$/;
/** All flags of Valkey. No connection to Dure has those that `flagsOf` omits. */
const knownFlags = /^[OSMPxbtRBdcuAUreTIiEN]*$/;

/** In seconds. */
export function ageOf(session: Session, wall: number): number {
  return Math.max(0, Math.floor((wall - session.createdAt) / 1000));
}

/** In seconds. */
export function idleTimeOf(session: Session, wall: number, monotonic: number): number {
  return session.lastCommandAt === 0
    ? ageOf(session, wall)
    : Math.floor((monotonic - session.lastCommandAt) / 1000);
}

/** Returns the letters of the field `flags` of CLIENT LIST. */
export function flagsOf(session: Session): string {
  const { tracking } = session;
  const letters: readonly (readonly [string, boolean | undefined])[] = [
    ['O', session.isMonitor],
    ['S', session.isReplica],
    ['P', isSubscriber(session)],
    ['b', session.blocked],
    ['t', tracking !== undefined],
    ['R', tracking?.isRedirectBroken],
    ['B', tracking?.options.isBroadcast],
    ['r', session.readOnly],
    ['e', session.noEvict],
    ['T', session.noTouch],
  ];
  const flags = letters.map(([letter, isOn]) => (isOn === true ? letter : '')).join('');
  return flags === '' ? 'N' : flags;
}

function isSubscriber({ subscriptions }: Session): boolean {
  return subscriptions !== undefined && subscriptions.size > 0;
}

function keywordOf(word: Uint8Array): string {
  return byteString(word.subarray(0, 16)).toUpperCase();
}

export function isFilterWord(word: Uint8Array): boolean {
  return filterWords.test(keywordOf(word));
}

/**
 * Parses the filters after the subcommand, and returns their conjunction. A repeated filter replaces the earlier one, but the
 * ids of ID add up.
 * @param skipsCaller the default of SKIPME
 */
export function filterOf(call: Call, skipsCaller: boolean): Filter {
  const { args } = call;
  const filters = new Map<string, Filter>();
  const ids = new Set<number>();
  const excludedIds = new Set<number>();
  let skipsMe = skipsCaller;
  for (let at = 2; at < args.length; at++) {
    if (!isFilterWord(args[at]!)) syntaxError();
    const word = keywordOf(args[at]!);
    const value = args[++at] ?? syntaxError();
    if (word === 'SKIPME') {
      if (!isWord(value, 'YES') && !isWord(value, 'NO')) syntaxError();
      skipsMe = isWord(value, 'YES');
    } else if (word === 'ID' || word === 'NOT-ID') {
      do {
        const id = parseSafeInteger(args[at]!);
        if (id === undefined || id < 1) refuse(errorId);
        (word === 'ID' ? ids : excludedIds).add(id);
        at++;
      } while (at < args.length && parseSafeInteger(args[at]!) !== undefined);
      at--;
    } else filters.set(word, filterOfWord(call, word, value));
  }
  const all = [...filters];
  return (session) =>
    !(skipsMe && session === call.session) &&
    (ids.size === 0 || ids.has(session.id)) &&
    !excludedIds.has(session.id) &&
    all.every(([word, filter]) => filter(session) !== word.startsWith('NOT-'));
}

/** Returns the filter that `word` names, without its negation. */
function filterOfWord(call: Call, word: string, value: Uint8Array): Filter {
  const { node, users } = call.context;
  const text = byteString(value);
  switch (word.replace(/^NOT-/, '')) {
    case 'TYPE':
      return filterOfType(value);
    case 'ADDR':
      return (session) => session.address === text;
    case 'LADDR':
      return (session) => session.localAddress === text;
    case 'IP':
      return (session) => session.address.replace(/^\[|\]?:\d+$/g, '') === text;
    case 'NAME':
      return (session) => text !== '' && session.name === text;
    case 'LIB-NAME':
      return (session) => text !== '' && session.libraryName === text;
    case 'LIB-VER':
      return (session) => text !== '' && session.libraryVersion === text;
    case 'USER': {
      const account = users.find(text) ?? refuse(errorReply(`ERR No such user '${utf8Text(value)}'`));
      return (session) => session.authenticated && session.account === account;
    }
    case 'MAXAGE': {
      const seconds = secondsOf('maxage', value);
      return (session) => ageOf(session, node.wall()) >= seconds;
    }
    case 'IDLE': {
      const seconds = secondsOf('idle', value);
      return (session) => idleTimeOf(session, node.wall(), node.monotonic()) >= seconds;
    }
    case 'DB': {
      const database = clampedIntegerOf(value, errorReply(`ERR ${word} is not an integer or out of range`));
      if (database < 0 || database >= DATABASE_COUNT)
        refuse(errorReply(`ERR ${word} number should be between 0 and ${DATABASE_COUNT - 1}`));
      return (session) => session.database === database;
    }
    case 'FLAGS': {
      if (!knownFlags.test(text)) refuseLetters('flags', word, value);
      const letters = [...new Set(text)];
      return (session) => letters.every((letter) => flagsOf(session).includes(letter));
    }
    case 'CAPA':
      if (!/^r*$/.test(text)) refuseLetters('capa', word, value);
      return (session) => text === '' || session.hasRedirectCapability;
    default:
      return syntaxError();
  }
}

/** A session is a `replica` after PSYNC, `pubsub` with subscriptions, and otherwise `normal`. */
function filterOfType(type: Uint8Array): Filter {
  if (isWord(type, 'NORMAL')) return (session) => !isSubscriber(session) && !session.isReplica;
  if (isWord(type, 'PUBSUB')) return isSubscriber;
  if (isWord(type, 'SLAVE') || isWord(type, 'REPLICA')) return (session) => session.isReplica;
  if (isWord(type, 'MASTER') || isWord(type, 'PRIMARY')) return () => false;
  return refuse(errorReply(`ERR Unknown client type '${utf8Text(type)}'`));
}

function secondsOf(name: string, value: Uint8Array): number {
  const seconds = clampedIntegerOf(value, errorReply(`ERR ${name} is not an integer or out of range`));
  return seconds > 0 ? seconds : refuse(errorReply(`ERR ${name} should be greater than 0`));
}

function refuseLetters(what: string, word: string, value: Uint8Array): never {
  const filter = word.startsWith('NOT-') ? word : 'provided';
  return refuse(errorReply(`ERR Unknown ${what} found in the ${filter} filter: ${utf8Text(value)}`));
}
