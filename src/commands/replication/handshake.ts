/** REPLCONF: what a client says about itself before SYNC or PSYNC, and the format of the data that follows from it. */

import { COMMON_FORMAT, type FileFormat, fileFormatOf } from '../../rdb/export-encoder.ts';
import { refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import type { Call } from '../table/command.ts';

export interface Handshake {
  acceptsEndMark: boolean;
  /** It takes a new replication id with `+CONTINUE`. */
  acceptsNewId: boolean;
  isFileOnly: boolean;
  withKeys: boolean;
  withFunctions: boolean;
  /** Only a replica names the port on which it listens. */
  port: number | undefined;
  /** The replica's `replica-announce-ip`. */
  host: string | undefined;
  /** Only Redis 8 and later offer a separate channel for the file. */
  isRedis8: boolean;
  /** Valkey states its version. Redis does not, but its operator can, as `replica-announce-ip`. */
  format: FileFormat | undefined;
  /** No server states its modules. Its operator can, as a `replica-announce-ip` of `json` or `redis-8.8-json`. */
  hasJson: boolean;
}

/** For a Redis of unknown version. One that lacks Redis 7.4's type for field expiry rejects a file that has it. */
export const REDIS_FORMAT: FileFormat = {
  ...COMMON_FORMAT,
  target: { ...COMMON_FORMAT.target, fieldExpiry: 'redis' },
};

const initial: Readonly<Handshake> = {
  acceptsEndMark: false,
  acceptsNewId: false,
  isFileOnly: false,
  withKeys: true,
  withFunctions: true,
  port: undefined,
  host: undefined,
  isRedis8: false,
  format: undefined,
  hasJson: false,
};

const handshakes: WeakMap<Session, Handshake> = new WeakMap();

export function handshakeOf(session: Session): Readonly<Handshake> {
  return handshakes.get(session) ?? initial;
}

/** Returns where a replica listens. */
export function endpointOfReplica(session: Session): { readonly host: string; readonly port: number } {
  const { host, port } = handshakeOf(session);
  return { host: host ?? session.address.replace(/^\[|\]?:\d+$/g, ''), port: port! };
}

/** Returns the format that the replica is known to load. */
export function formatOfReplica({ format, isRedis8 }: Readonly<Handshake>): FileFormat {
  return format ?? (isRedis8 ? REDIS_FORMAT : COMMON_FORMAT);
}

/** Records all options of a REPLCONF, or none. @throws CommandError */
export function recordOptions(call: Call): void {
  const handshake = { ...handshakeOf(call.session) };
  for (let at = 1; at < call.args.length; at += 2)
    setOption(handshake, call.text(at).toLowerCase(), call.text(at + 1).toLowerCase());
  handshakes.set(call.session, handshake);
}

function setOption(handshake: Handshake, name: string, value: string): void {
  switch (name) {
    case 'capa':
      handshake.acceptsEndMark ||= value === 'eof';
      handshake.acceptsNewId ||= value === 'psync2';
      handshake.isRedis8 ||= value === 'rdb-channel-repl';
      break;
    case 'rdb-only':
      if (value !== '0' && value !== '1') syntaxError();
      handshake.isFileOnly = value === '1';
      break;
    case 'rdb-filter-only':
      if (value !== 'functions' && value !== '') syntaxError();
      handshake.withKeys = false;
      handshake.withFunctions = value === 'functions';
      break;
    case 'listening-port':
      if (!/^\d{1,5}$/.test(value)) syntaxError();
      handshake.port = Number(value);
      break;
    case 'ip-address': {
      // It becomes part of a line of INFO.
      if (!/^[\w.:%-]{1,255}$/.test(value)) syntaxError();
      const format = fileFormatOf(value.replace(/-json$/, ''));
      handshake.hasJson = value === 'json' || (format !== undefined && value.endsWith('-json'));
      if (format !== undefined) handshake.format = format;
      else if (!handshake.hasJson) handshake.host = value;
      break;
    }
    case 'version':
      handshake.format = fileFormatOf(`valkey-${value}`) ?? syntaxError();
      break;
    // The file is never compressed, and a replica that needs no checksum ignores it.
    case 'rdb-no-compress':
    case 'rdb-no-checksum':
      break;
    default:
      refuse(errorReply(`ERR Unrecognized REPLCONF option: ${name.slice(0, 64).replace(/[^!-~]/g, '?')}`));
  }
}
