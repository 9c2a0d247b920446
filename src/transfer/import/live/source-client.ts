/** The replicator's ordinary connection to the master, for its present offset and the keys of unknown commands. */

import { type ByteString, byteString } from '../../../base/bytes.ts';
import { ErrorReply, type RespValue } from '../../../resp/value.ts';
import { TransferError } from '../../errors.ts';
import { infoField, textOf } from '../../replies.ts';
import { type Argument, ConnectionError, type Endpoint, RespConnection } from '../../resp-connection.ts';
import { addressOf, type ReplicationPosition, ReplicationRefused } from '../replication-link.ts';

const timeoutMs = 10_000;
const retryableCodes: ReadonlySet<string> = new Set(['LOADING', 'BUSY', 'MASTERDOWN']);

export interface SourceReport extends ReplicationPosition {
  readonly isMaster: boolean;
  /** True if `min-replicas-to-write` is in effect. */
  readonly countsReplicas: boolean;
}

/** Its methods return undefined if the master cannot answer now, and throw `TransferError` if it refuses. */
export class SourceClient {
  #source: Endpoint;
  #connection: Promise<RespConnection> | undefined;
  #isClosed = false;

  constructor(source: Endpoint) {
    this.#source = source;
  }

  /** @throws ReplicationRefused if a key cannot be copied together with the offset, so that following is unsafe */
  async checkOffsetReads(): Promise<void> {
    const replies = await this.#pipeline([['MULTI'], ['INFO', 'replication'], ['EXEC']]);
    const error = replies?.find((reply) => reply instanceof ErrorReply);
    if (error === undefined) return;
    throw new ReplicationRefused(
      `${addressOf(this.#source)} refuses INFO in a transaction, which following by replication needs (${error.text.trim()}).`,
    );
  }

  async position(): Promise<SourceReport | undefined> {
    const reply = (await this.#pipeline([['INFO', 'replication']]))?.[0];
    if (reply === undefined) return undefined;
    const id = infoField(textOf(reply), 'master_replid');
    const offset = infoField(textOf(reply), 'master_repl_offset');
    if (id === undefined || offset === undefined) throw this.#refusal('INFO replication', reply);
    const isMaster = infoField(textOf(reply), 'role') !== 'slave';
    const countsReplicas = isMaster && infoField(textOf(reply), 'min_slaves_good_slaves') !== undefined;
    return { id, offset: Number(offset), isMaster, countsReplicas };
  }

  async keysOf(commands: readonly (readonly Uint8Array[])[]): Promise<ByteString[][] | undefined> {
    const replies = await this.#pipeline(commands.map((args) => ['COMMAND', 'GETKEYS', ...args]));
    return replies?.map((reply) => {
      if (Array.isArray(reply)) return reply.map((key: Uint8Array) => byteString(key));
      const hasNoKeys = reply instanceof ErrorReply && /no key arguments|^Invalid /.test(reply.message);
      if (!hasNoKeys) throw this.#refusal('COMMAND GETKEYS', reply);
      return [];
    });
  }

  moveTo(source: Endpoint): void {
    this.#source = source;
    this.#disconnect();
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
  }

  #disconnect(): void {
    this.#connection?.then((open) => open.close()).catch(() => {});
    this.#connection = undefined;
  }

  async #pipeline(commands: readonly (readonly Argument[])[]): Promise<RespValue[] | undefined> {
    if (this.#isClosed) return undefined;
    this.#connection ??= RespConnection.open(this.#source);
    const connection = this.#connection;
    try {
      const replies = await (await connection).pipeline(commands, timeoutMs);
      const isBusy = replies.some((reply) => reply instanceof ErrorReply && retryableCodes.has(reply.code));
      return isBusy ? undefined : replies;
    } catch (error) {
      if (connection === this.#connection) this.#disconnect();
      if (error instanceof ConnectionError) return undefined;
      throw error;
    }
  }

  #refusal(command: string, reply: RespValue): TransferError {
    const reason = reply instanceof ErrorReply ? reply.text : 'an unexpected reply';
    return new TransferError(
      `following needs ${command} at ${addressOf(this.#source)} (${reason}), so the import is incomplete; permit the command, or import without --follow`,
    );
  }
}
