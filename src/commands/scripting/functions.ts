/**
 * FUNCTION, FCALL and FCALL_RO: persistent scripts that are called by name.
 *
 * A function call runs like any other script (`commands.ts`): its library is sent with it to the leader of its
 * keys.
 */

import { type ByteString, byteString, bytesOf, equalBytes } from '../../base/bytes.ts';
import { matchesGlob } from '../../base/glob.ts';
import { dumpOfLibraries, sourcesOf } from '../../rdb/functions.ts';
import { ErrorReply, MapReply, OK, type RespValue, SetReply, SimpleString } from '../../resp/value.ts';
import { isWord, refuse } from '../arguments.ts';
import { isClusterApplication } from '../cluster/cluster-applications.ts';
import { errorReply, subcommandError } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { checkKeys, killScript, runScriptOf } from './commands.ts';
import {
  encodeLibrary,
  LIBRARY_PREFIX,
  type Libraries,
  type Library,
  libraryNameOf,
  unpackFunction,
} from './libraries.ts';

const errorNotFound = errorReply('ERR Function not found');
const errorNoLibrary = errorReply('ERR Library not found');
const errorKeys = errorReply('ERR Bad number of keys provided');
const errorWrites = errorReply('ERR Can not execute a script with write flag using *_ro command.');
const errorFlush = errorReply('ERR FUNCTION FLUSH only supports SYNC|ASYNC option');
const errorNoPattern = errorReply('ERR library name argument was not given');
const errorRestore = errorReply(
  'ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.',
);
const dumpProblems = {
  damaged: errorReply('ERR DUMP payload version or checksum are wrong'),
  'no function': errorReply('ERR given type is not a function'),
  unreadable: errorReply('ERR Failed loading library payload'),
};

function librariesOf({ context, node }: Call): Libraries {
  return context.scripts.libraries.of(node.metadata);
}

function callFunction(mayWrite: boolean): (call: Call) => void {
  return (call) => {
    const { args, context } = call;
    const found =
      context.outbox === undefined
        ? librariesOf(call).functions.get(call.text(1).toLowerCase())
        : unpackFunction(args[1]!, context.scripts.libraries);
    if (found === undefined) refuse(errorNotFound);
    checkKeys(call, errorKeys);
    const { name, isReadOnly, script } = found;
    if (!mayWrite && !isReadOnly) refuse(errorWrites);
    runScriptOf(call, { script, name, isReadOnly });
  };
}

/** Runs a library to discover its functions. @throws CommandError */
function readLibrary(
  { context }: Call,
  source: Uint8Array,
  known: ReadonlyMap<ByteString, unknown>,
): Library {
  const name = libraryNameOf(source);
  if (known.has(name)) refuse(errorReply(`ERR Library '${name}' already exists`));
  const { engine, libraries } = context.scripts;
  const loaded = engine.functionsOf(libraries.scriptOf(source));
  if ('problem' in loaded) {
    refuse(
      loaded.problem instanceof ErrorReply ? loaded.problem : errorReply('ERR Failed creating the library'),
    );
  }
  const { functions } = loaded;
  if (functions.length === 0) refuse(errorReply('ERR No functions registered'));
  return { name, source, functions };
}

/** Checks that function names are unique across the added and retained libraries. @throws CommandError */
function checkFunctions(added: readonly Library[], retained: Iterable<Library>): void {
  const names = new Set(
    [...retained].flatMap(({ functions }) => functions.map(({ name }) => name.toLowerCase())),
  );
  for (const { functions } of added) {
    for (const { name } of functions) {
      if (names.has(name.toLowerCase())) refuse(errorReply(`ERR Function ${name} already exists`));
      names.add(name.toLowerCase());
    }
  }
}

/** Adds and deletes libraries on all nodes, and replies. */
function change(
  call: Call,
  added: readonly Library[],
  dropped: Iterable<ByteString>,
  reply: RespValue,
): void {
  const entries = new Map<ByteString, Uint8Array | undefined>();
  for (const name of dropped) entries.set(LIBRARY_PREFIX + name, undefined);
  for (const library of added) entries.set(LIBRARY_PREFIX + library.name, encodeLibrary(library));
  if (entries.size === 0) {
    call.reply(reply);
    return;
  }
  call.node.setMetadata(entries, (error) => {
    if (error === undefined) call.reply(reply);
    else call.fail(error);
  });
}

/**
 * Returns true if a cluster client repeats a change that another node has just made, which has therefore taken effect here too.
 *
 * A Redis Cluster does not share libraries between primaries, so its clients send a change to each in turn, and fail if any
 * replies with an error.
 *
 * @param source the library that the command adds, or undefined if it deletes it
 */
function isRepeatedAtEachNode(call: Call, name: ByteString, source: Uint8Array | undefined): boolean {
  const known = librariesOf(call).all.get(name)?.source;
  const isInEffect =
    known === undefined || source === undefined ? known === source : equalBytes(known, source);
  return isClusterApplication(call) && isInEffect && call.node.claimMetadataChange(LIBRARY_PREFIX + name);
}

function load(call: Call): void {
  const { args } = call;
  for (const option of args.slice(2, -1)) {
    if (!isWord(option, 'REPLACE'))
      refuse(ErrorReply.ofLine(`ERR Unknown option given: ${byteString(option)}`));
  }
  const { all } = librariesOf(call);
  const source = args.at(-1)!;
  const name = libraryNameOf(source);
  if (args.length === 3 && isRepeatedAtEachNode(call, name, source)) {
    call.reply(bytesOf(name));
    return;
  }
  const library = readLibrary(call, source, args.length > 3 ? new Map() : all);
  const others = [...all.values()].filter((other) => other.name !== name);
  checkFunctions([library], others);
  change(call, [library], [], bytesOf(name));
}

function deleteLibrary(call: Call): void {
  const name = call.text(2);
  if (isRepeatedAtEachNode(call, name, undefined)) call.reply(OK);
  else if (librariesOf(call).all.has(name)) change(call, [], [name], OK);
  else refuse(errorNoLibrary);
}

function flush(call: Call): void {
  const { args } = call;
  if (args.length > 3) refuse(subcommandError('FUNCTION', call.text(1)));
  if (args.length === 3 && !isWord(args[2]!, 'SYNC') && !isWord(args[2]!, 'ASYNC')) refuse(errorFlush);
  change(call, [], librariesOf(call).all.keys(), OK);
}

function list(call: Call): void {
  const { args } = call;
  let pattern: ByteString | undefined;
  let isWithCode = false;
  for (let at = 2; at < args.length; at++) {
    if (!isWithCode && isWord(args[at]!, 'WITHCODE')) isWithCode = true;
    else if (pattern === undefined && isWord(args[at]!, 'LIBRARYNAME')) {
      if (++at === args.length) refuse(errorNoPattern);
      pattern = call.text(at);
    } else refuse(ErrorReply.ofLine(`ERR Unknown argument ${call.text(at)}`));
  }
  const wanted = pattern?.toLowerCase();
  const found = [...librariesOf(call).all.values()].filter(
    ({ name }) => wanted === undefined || matchesGlob(wanted, name.toLowerCase()),
  );
  call.reply(found.map((library) => libraryReply(library, isWithCode)));
}

function libraryReply({ name, source, functions }: Library, isWithCode: boolean): RespValue {
  const all = functions.map(
    (each) =>
      new MapReply([
        ['name', bytesOf(each.name)],
        ['description', each.description === undefined ? null : bytesOf(each.description)],
        ['flags', new SetReply(each.flags.map((flag) => new SimpleString(flag)))],
      ]),
  );
  const pairs: [RespValue, RespValue][] = [
    ['library_name', bytesOf(name)],
    ['engine', 'LUA'],
    ['functions', all],
  ];
  if (isWithCode) pairs.push(['library_code', source]);
  return new MapReply(pairs);
}

function restore(call: Call): void {
  const { args } = call;
  if (args.length > 4) refuse(subcommandError('FUNCTION', call.text(1)));
  const policy = args.length === 4 ? call.text(3).toLowerCase() : 'append';
  if (!['append', 'replace', 'flush'].includes(policy)) refuse(errorRestore);
  const sources = sourcesOf(args[2]!);
  if (typeof sources === 'string') refuse(dumpProblems[sources]);
  const added = new Map<ByteString, Library>();
  for (const source of sources) {
    const library = readLibrary(call, source, added);
    checkFunctions([library], added.values());
    added.set(library.name, library);
  }
  const { all } = librariesOf(call);
  if (policy === 'append') {
    for (const [name, { source }] of added) {
      if (isRepeatedAtEachNode(call, name, source)) added.delete(name);
      else if (all.has(name)) refuse(errorReply(`ERR Library ${name} already exists`));
    }
  }
  if (policy !== 'flush') {
    const others = [...all.values()].filter(({ name }) => !added.has(name));
    checkFunctions([...added.values()], others);
  }
  change(call, [...added.values()], policy === 'flush' ? all.keys() : [], OK);
}

function stats(call: Call): void {
  const { all } = librariesOf(call);
  const functions = [...all.values()].reduce((sum, library) => sum + library.functions.length, 0);
  const counts = new MapReply([
    ['libraries_count', all.size],
    ['functions_count', functions],
  ]);
  call.reply(
    new MapReply([
      // Functions run synchronously, so none is running when a node handles this command.
      ['running_script', null],
      ['engines', new MapReply([['LUA', counts]])],
    ]),
  );
}

export const FUNCTIONS_HANDLERS: HandlerTable = {
  fcall: callFunction(true),
  fcall_ro: callFunction(false),
  'function|load': load,
  'function|delete': deleteLibrary,
  'function|flush': flush,
  'function|list': list,
  'function|dump': (call) =>
    call.reply(dumpOfLibraries([...librariesOf(call).all.values()].map(({ source }) => source))),
  'function|restore': restore,
  'function|stats': stats,
  'function|kill': killScript,
};
