/**
 * Runs the application's scripts on an embedded node. Like those of Redis clients, they are executed by the
 * leader or coordinator of their keys, but they skip the command layer.
 */

import { createHash, randomInt } from 'node:crypto';
import { DureError, invalid } from '../client/errors.ts';
import { argumentsOf, type Script, type ScriptArgument } from '../client/script.ts';
import { utf8ByteString, utf8Bytes } from '../src/base/bytes.ts';
import { CommandError } from '../src/commands/error-replies.ts';
import { publishAll } from '../src/commands/execution/outbox.ts';
import { decodeScriptResult, encodeScript, type ScriptRun } from '../src/commands/scripting/codec.ts';
import { LibraryRegistry } from '../src/commands/scripting/libraries.ts';
import { readScript } from '../src/commands/scripting/shebang.ts';
import type { NodeApi, UpdateReply } from '../src/node/api/api.ts';
import { ErrorReply, type RespValue } from '../src/resp/value.ts';
import { slotOf } from '../src/ring/slots.ts';

const sha1 = (bytes: Uint8Array): string => createHash('sha1').update(bytes).digest('hex');
const libraries = new LibraryRegistry({ sha1 });

type Callable = Pick<ScriptRun, 'script' | 'name' | 'isReadOnly'>;

/**
 * Resolves a declared script or function to the code to run.
 * @throws DureError if the function is not loaded, or may write although it was declared read-only
 */
function callableOf(node: NodeApi, { lua, functionName, isReadOnly }: Script<number, unknown>): Callable {
  if (lua !== undefined) {
    const { body, isReadOnly: hasReadOnlyFlag } = readScript(lua);
    return { script: { sha: sha1(lua), source: body }, name: '', isReadOnly: isReadOnly || hasReadOnlyFlag };
  }
  const found = libraries.of(node.metadata).functions.get(functionName.toLowerCase());
  if (found === undefined) throw new DureError('ERR', 'fail', false, `there is no function ${functionName}`);
  const { name, script, isReadOnly: isWithoutWrites } = found;
  if (isReadOnly && !isWithoutWrites) {
    throw new DureError('ERR', 'fail', false, `the function ${name} may write, and was declared read-only`);
  }
  return { name, script, isReadOnly: isWithoutWrites };
}

export interface LocalRun {
  readonly node: NodeApi;
  readonly database: number;
  /** Executes the encoded script as an update on the node. */
  update(args: readonly Uint8Array[]): Promise<UpdateReply>;
}

/**
 * Runs a script and publishes the messages that it produced.
 * @throws DureError
 */
export async function runLocally(
  { node, database, update }: LocalRun,
  script: Script<number, unknown>,
  keys: readonly string[],
  args: readonly ScriptArgument[],
): Promise<RespValue> {
  const names = keys.map((key) => utf8ByteString(key));
  if (names.length === 0) throw invalid('a script run on an embedded node needs at least one key');
  if (database === 0 && !node.mayCrossSlots && names.some((name) => slotOf(name) !== slotOf(names[0]!))) {
    throw invalid('the keys of a script must be in one slot: give them a common {tag}');
  }
  let encoded: Uint8Array[];
  try {
    encoded = encodeScript({
      ...callableOf(node, script),
      keys: names,
      args: argumentsOf(args).map((each) => (typeof each === 'string' ? utf8Bytes(each) : each)),
      database,
      seed: randomInt(2 ** 32),
      discoveredKey: '',
      eventClasses: node.eventClasses,
    });
  } catch (error) {
    if (error instanceof CommandError)
      throw new DureError(error.reply.code, 'fail', false, error.reply.message);
    throw error;
  }
  const { reply, published } = decodeScriptResult((await update(encoded)) as Uint8Array);
  await new Promise<void>((resolve) => publishAll(node, published, resolve));
  if (reply instanceof ErrorReply) throw new DureError(reply.code, 'unknown', false, reply.text);
  return reply;
}
