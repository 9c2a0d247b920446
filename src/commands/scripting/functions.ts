/**
 * FUNCTION, FCALL and FCALL_RO: persistent scripts that are called by name.
 *
 * A function call runs like any other script (`commands.ts`): its library is sent with it to the leader of its
 * keys.
 */

import { type ByteString, byteString, bytesOf, equalBytes } from '../../base/bytes.ts';
import { matchesGlob } from '../../base/glob.ts';
import type { MetadataUpdate } from '../../node/api/api.ts';
import { dumpOfLibraries, sourcesOf } from '../../rdb/functions.ts';
import {
  ErrorReply,
  MapReply,
  mapReply,
  OK,
  type RespValue,
  SetReply,
  SimpleString,
} from '../../resp/value.ts';
import { isWord, refuse } from '../arguments.ts';
import { isClusterApplication } from '../cluster/cluster-applications.ts';
import { errorReply, subcommandError } from '../error-replies.ts';
import { changeMetadata } from '../execution/metadata-change.ts';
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

function existsError(name: ByteString): ErrorReply {
  return errorReply(`ERR Library '${name}' already exists`);
}

/** Runs a library to discover its functions. @throws CommandError */
function readLibrary({ context }: Call, source: Uint8Array): Library {
  const name = libraryNameOf(source);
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

/** The libraries that a command adds, and the names of those that it deletes. */
interface LibraryChange {
  readonly added?: readonly Library[];
  readonly dropped?: Iterable<ByteString>;
}

/**
 * Adds and deletes libraries on all nodes, and replies.
 * @param compute gets the libraries that the change follows. @throws CommandError
 */
function change(call: Call, reply: RespValue, compute: (all: Libraries['all']) => LibraryChange): void {
  const update: MetadataUpdate = (entries) => {
    const { added = [], dropped = [] } = compute(call.context.scripts.libraries.of(entries).all);
    const changes = new Map<ByteString, Uint8Array | undefined>();
    for (const name of dropped) changes.set(LIBRARY_PREFIX + name, undefined);
    for (const library of added) changes.set(LIBRARY_PREFIX + library.name, encodeLibrary(library));
    return changes;
  };
  changeMetadata(call, update, () => reply);
}

/**
 * Returns a check of whether a cluster client repeats a change that another node has just made, which has therefore taken effect here
 * too. Its `source` is the library that the command adds, or undefined if it deletes it.
 *
 * A Redis Cluster does not share libraries between primaries, so its clients send a change to each in turn, and fail if any
 * replies with an error.
 */
function repetitionCheckOf(
  call: Call,
): (all: Libraries['all'], name: ByteString, source: Uint8Array | undefined) => boolean {
  const isClusterClient = isClusterApplication(call);
  const claimed = new Set<ByteString>();
  return (all, name, source) => {
    const known = all.get(name)?.source;
    const isInEffect =
      known === undefined || source === undefined ? known === source : equalBytes(known, source);
    if (!isClusterClient || !isInEffect) return false;
    if (!claimed.has(name) && call.node.claimMetadataChange(LIBRARY_PREFIX + name)) claimed.add(name);
    return claimed.has(name);
  };
}

function load(call: Call): void {
  const { args } = call;
  for (const option of args.slice(2, -1)) {
    if (!isWord(option, 'REPLACE'))
      refuse(ErrorReply.ofLine(`ERR Unknown option given: ${byteString(option)}`));
  }
  const mayReplace = args.length > 3;
  const source = new Uint8Array(args.at(-1)!);
  const name = libraryNameOf(source);
  const isRepeated = repetitionCheckOf(call);
  let library: Library | undefined;
  change(call, bytesOf(name), (all) => {
    if (!mayReplace && isRepeated(all, name, source)) return {};
    if (!mayReplace && all.has(name)) refuse(existsError(name));
    library ??= readLibrary(call, source);
    const others = [...all.values()].filter((other) => other.name !== name);
    checkFunctions([library], others);
    return { added: [library] };
  });
}

function deleteLibrary(call: Call): void {
  const name = call.text(2);
  const isRepeated = repetitionCheckOf(call);
  change(call, OK, (all) => {
    if (!all.has(name) && !isRepeated(all, name, undefined)) refuse(errorNoLibrary);
    return { dropped: [name] };
  });
}

function flush(call: Call): void {
  const { args } = call;
  if (args.length > 3) refuse(subcommandError('FUNCTION', call.text(1)));
  if (args.length === 3 && !isWord(args[2]!, 'SYNC') && !isWord(args[2]!, 'ASYNC')) refuse(errorFlush);
  change(call, OK, (all) => ({ dropped: all.keys() }));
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
  const all = functions.map((each) =>
    mapReply({
      name: bytesOf(each.name),
      description: each.description === undefined ? null : bytesOf(each.description),
      flags: new SetReply(each.flags.map((flag) => new SimpleString(flag))),
    }),
  );
  return mapReply({
    library_name: bytesOf(name),
    engine: 'LUA',
    functions: all,
    library_code: isWithCode ? source : undefined,
  });
}

function restore(call: Call): void {
  const { args } = call;
  if (args.length > 4) refuse(subcommandError('FUNCTION', call.text(1)));
  const policy = args.length === 4 ? call.text(3).toLowerCase() : 'append';
  if (!['append', 'replace', 'flush'].includes(policy)) refuse(errorRestore);
  const sources = sourcesOf(args[2]!);
  if (typeof sources === 'string') refuse(dumpProblems[sources]);
  const restored = new Map<ByteString, Library>();
  for (const source of sources) {
    const name = libraryNameOf(source);
    if (restored.has(name)) refuse(existsError(name));
    const library = readLibrary(call, new Uint8Array(source));
    checkFunctions([library], restored.values());
    restored.set(name, library);
  }
  const isRepeated = repetitionCheckOf(call);
  change(call, OK, (all) => {
    if (policy === 'flush') return { added: [...restored.values()], dropped: all.keys() };
    const added = [...restored.values()].filter(
      ({ name, source }) => policy === 'replace' || !isRepeated(all, name, source),
    );
    const existing = policy === 'append' ? added.find(({ name }) => all.has(name)) : undefined;
    if (existing !== undefined) refuse(errorReply(`ERR Library ${existing.name} already exists`));
    checkFunctions(
      added,
      [...all.values()].filter(({ name }) => !restored.has(name)),
    );
    return { added };
  });
}

function stats(call: Call): void {
  const { all } = librariesOf(call);
  const functions = [...all.values()].reduce((sum, library) => sum + library.functions.length, 0);
  const counts = mapReply({ libraries_count: all.size, functions_count: functions });
  call.reply(
    new MapReply([
      // Functions run synchronously, so none is running when a node handles this command.
      ['running_script', null],
      ['engines', mapReply({ LUA: counts })],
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
