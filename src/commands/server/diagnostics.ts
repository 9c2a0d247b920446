/**
 * Diagnostic commands that tools and libraries send: MODULE, MEMORY, DEBUG and LOLWUT. Latency diagnostics
 * are in `src/commands/monitoring/commands.ts`.
 */

import { byteString } from '../../base/bytes.ts';
import { mapReply, OK, type RespValue, SimpleString, VerbatimReply } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { isWord, refuse } from '../arguments.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { dumpOf } from '../dump/payload.ts';
import { ERROR_NO_KEY, errorReply } from '../error-replies.ts';
import { readContent } from '../execution/node-requests.ts';
import { encodingOf } from '../keys/encodings.ts';
import { type Call, type HandlerTable, replying } from '../table/command.ts';
import { validateKey } from '../table/key-specs.ts';
import { MODULES_REPLY, REDIS_VERSION } from './versions.ts';

const errorDebug = errorReply('ERR DEBUG command not allowed. Only DEBUG OBJECT is supported');
const errorKeyDenied = errorReply('NOPERM No permissions to access a key');
const mebibyte = 1024 * 1024;

function memoryStatistics({ context }: Call): RespValue {
  const stats = context.server.stats();
  const { memoryResidentBytes: resident, memoryResidentPeakBytes: peak } = stats;
  return mapReply({
    'peak.allocated': peak,
    'total.allocated': resident,
    'peak.percentage': String((100 * resident) / peak),
    'allocator.allocated': stats.memoryHeapUsedBytes,
    'allocator.active': stats.memoryHeapTotalBytes,
    'allocator.resident': resident,
  });
}

function memoryDoctor({ context }: Call): RespValue {
  const stats = context.server.stats();
  const inMebibytes = (bytes: number): string => `${Math.round(bytes / mebibyte)} MiB`;
  const engine = stats.storageEngine;
  const storageBytesMax = context.node.sizeLimit.bytesMax;
  return new VerbatimReply(
    [
      `The process uses ${inMebibytes(stats.memoryResidentBytes)} of ${inMebibytes(stats.memorySystemBytes)} of system memory, with a peak of ${inMebibytes(stats.memoryResidentPeakBytes)}.`,
      `The JavaScript heap uses ${inMebibytes(stats.memoryHeapUsedBytes)}.`,
      `The storage engine is '${engine}'${storageBytesMax > 0 ? `, which may hold ${inMebibytes(storageBytesMax)}` : ''}.\n`,
    ].join(' '),
  );
}

/** DEBUG OBJECT. `serializedlength` is the size of the DUMP payload without its type byte and footer. */
function debug(call: Call): void {
  const { args, session } = call;
  if (args.length !== 3 || !isWord(args[1]!, 'OBJECT')) refuse(errorDebug);
  const name = byteString(args[2]!);
  const refusal = validateKey(name);
  if (refusal !== undefined) refuse(refusal);
  if (!session.account.canSeeKey(name)) refuse(errorKeyDenied);
  const key = databasePrefix(session.database) + name;
  readContent(
    call,
    (content) => {
      if (content === undefined) {
        call.reply(ERROR_NO_KEY);
        return;
      }
      afterSteps(call, dumpOf(content), ({ length }) => {
        const fields = `refcount:1 encoding:${encodingOf(content)} serializedlength:${length - 11}`;
        call.reply(new SimpleString(`Value at:0x0 ${fields} lru:0 lru_seconds_idle:0`));
      });
    },
    key,
  );
}

export const DIAGNOSTICS_HANDLERS: HandlerTable = {
  'module|list': replying(() => MODULES_REPLY),
  'memory|doctor': replying(memoryDoctor),
  'memory|malloc-stats': replying(() => new VerbatimReply('Stats not supported for the current allocator\n')),
  'memory|purge': replying(() => OK),
  'memory|stats': replying(memoryStatistics),
  debug,
  lolwut: replying(
    ({ context }) =>
      new VerbatimReply(`Redis ver. ${REDIS_VERSION}, as implemented by Dure ${context.server.version}\n`),
  ),
};
